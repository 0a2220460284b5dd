package shop;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import jakarta.servlet.http.HttpSession;
import java.util.UUID;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** A web application with sessions and a cache through Lettuce, and locks through Redisson. */
@SpringBootApplication
@EnableCaching
@RestController
public class Shop {
    private final RedissonClient redisson = Redisson.create(Config.fromYAML(System.getenv("REDISSON")));

    public static void main(String[] args) {
        SpringApplication.run(Shop.class, args);
    }

    @GetMapping("/login")
    public void login(HttpSession session, String user) {
        session.setAttribute("user", user);
    }

    @GetMapping("/user")
    public Object user(HttpSession session) {
        return session.getAttribute("user");
    }

    /** Returns another value whenever the cache misses. */
    @GetMapping("/price")
    @Cacheable("prices")
    public String price(String item) {
        return UUID.randomUUID().toString();
    }

    /** Waits up to a second for the lock. The owner is an argument, because each request has another thread. */
    @GetMapping("/lock")
    public boolean lock(String name, long owner, long leaseMs) {
        RLock lock = redisson.getLock(name);
        return lock.tryLockAsync(1000, leaseMs, MILLISECONDS, owner).toCompletableFuture().join();
    }

    @GetMapping("/unlock")
    public void unlock(String name, long owner) {
        redisson.getLock(name).unlockAsync(owner).toCompletableFuture().join();
    }
}
