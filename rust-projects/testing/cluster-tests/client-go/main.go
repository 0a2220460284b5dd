// Transfers money with TiKV's Go client in each of its commit protocols, and kills the leader
// meanwhile. Fails if a transfer is lost, is applied in part, or takes effect after a definite error.
//
// Usage: bank ENDPOINTS LEADER_PID
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

const (
	accounts = 10
	// Number of transfers that each protocol commits before the kill, and again after it.
	transfersPerPhase = 20
	timeLimit         = 5 * time.Minute
)

type protocol struct{ pessimistic, async, onePhase bool }

var protocols = []protocol{
	{}, {async: true}, {onePhase: true},
	{pessimistic: true}, {pessimistic: true, async: true}, {pessimistic: true, onePhase: true},
}

// A teller transfers money with one protocol.
type teller struct {
	protocol
	committed atomic.Int64
	// Whether each transfer has committed, by the key of its receipt. Unknown outcomes are missing.
	outcomes map[string]bool
}

var ctx = context.Background()

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func account(number int) []byte {
	return fmt.Appendf(nil, "account/%d", number)
}

func lock(client *txnkv.Client, txn *txnkv.KVTxn, keys ...[]byte) error {
	now, err := client.GetTimestamp(ctx)
	if err != nil {
		return err
	}

	// Later reads must see what the previous holders of the locks have written.
	txn.GetSnapshot().SetSnapshotTS(now)
	return txn.LockKeys(ctx, kv.NewLockCtx(now, 1000, time.Now()), keys...)
}

func add(txn *txnkv.KVTxn, key []byte, amount int) error {
	old, err := txn.Get(ctx, key)
	if err != nil {
		return err
	}
	balance := must(strconv.Atoi(string(old.Value)))
	return txn.Set(key, []byte(strconv.Itoa(balance+amount)))
}

// Moves 1 between two random accounts, and writes the receipt "FROM TO" in the same transaction.
func (t *teller) transfer(client *txnkv.Client, receipt string) error {
	txn, err := client.Begin()
	if err != nil {
		return err
	}
	defer txn.Rollback()
	txn.SetPessimistic(t.pessimistic)
	txn.SetEnableAsyncCommit(t.async)
	txn.SetEnable1PC(t.onePhase)

	pair := rand.Perm(accounts)
	from, to := account(pair[0]), account(pair[1])
	if t.pessimistic {
		if err := lock(client, txn, from, to); err != nil {
			return err
		}
	}

	if err := add(txn, from, -1); err != nil {
		return err
	}
	if err := add(txn, to, 1); err != nil {
		return err
	}
	check(txn.Set([]byte(receipt), fmt.Appendf(nil, "%s %s", from, to)))
	return txn.Commit(ctx)
}

// Transfers money until the process has killed the leader, and enough transfers have followed.
func (t *teller) work(client *txnkv.Client, name int, hasKilled *atomic.Bool) {
	for number, afterKill := 0, 0; afterKill < transfersPerPhase; number++ {
		isAfterKill := hasKilled.Load()
		receipt := fmt.Sprintf("receipt/%d/%d", name, number)
		err := t.transfer(client, receipt)
		if !tikverr.IsErrorUndetermined(err) {
			t.outcomes[receipt] = err == nil
		}

		if err == nil {
			t.committed.Add(1)
			if isAfterKill {
				afterKill++
			}
		}
	}
}

// Opens the accounts. Then locks them all like a client that dies, so that the tellers must resolve
// its locks.
func openAccounts(client *txnkv.Client) {
	var keys [][]byte
	txn := must(client.Begin())
	for number := range accounts {
		keys = append(keys, account(number))
		check(txn.Set(account(number), []byte("0")))
	}
	check(txn.Commit(ctx))

	dead := must(client.Begin())
	dead.SetPessimistic(true)
	check(lock(client, dead, keys...))
	transaction.TxnProbe{KVTxn: dead}.GetCommitter().CloseTTLManager()
}

// Returns all pairs whose keys begin with "PREFIX/".
func scan(txn *txnkv.KVTxn, prefix string) map[string]string {
	pairs := map[string]string{}
	for pair := must(txn.Iter([]byte(prefix+"/"), []byte(prefix+"0"))); pair.Valid(); check(pair.Next()) {
		pairs[string(pair.Key())] = string(pair.Value())
	}
	return pairs
}

// Compares the stored receipts with the tellers' outcomes, and the balances with the receipts.
func audit(client *txnkv.Client, tellers []*teller) {
	txn := must(client.Begin())
	receipts := scan(txn, "receipt")
	for _, t := range tellers {
		for receipt, hasCommitted := range t.outcomes {
			if _, isStored := receipts[receipt]; isStored != hasCommitted {
				log.Fatalf("%s of %+v: acknowledged %t, but stored %t", receipt, t.protocol, hasCommitted, isStored)
			}
		}
	}

	expected := map[string]int{}
	for _, receipt := range receipts {
		from, to, _ := strings.Cut(receipt, " ")
		expected[from]--
		expected[to]++
	}

	balances := scan(txn, "account")
	for number := range accounts {
		key := string(account(number))
		if balances[key] != strconv.Itoa(expected[key]) {
			log.Fatalf("%s has %q, but its receipts add up to %d", key, balances[key], expected[key])
		}
	}
	fmt.Printf("The balances agree with all %d receipts.\n", len(receipts))
}

func main() {
	time.AfterFunc(timeLimit, func() { log.Fatal("the transfers make no progress") })
	transaction.ManagedLockTTL = 2000
	client := must(txnkv.NewClient(strings.Split(os.Args[1], ",")))
	leader := must(strconv.Atoi(os.Args[2]))
	openAccounts(client)

	var hasKilled atomic.Bool
	var tellers []*teller
	finished := make(chan struct{})
	for name, protocol := range protocols {
		t := &teller{protocol: protocol, outcomes: map[string]bool{}}
		tellers = append(tellers, t)
		go func() {
			t.work(client, name, &hasKilled)
			finished <- struct{}{}
		}()
	}

	for _, t := range tellers {
		for t.committed.Load() < transfersPerPhase {
			time.Sleep(10 * time.Millisecond)
		}
	}
	check(syscall.Kill(leader, syscall.SIGKILL))
	hasKilled.Store(true)

	for range tellers {
		<-finished
	}
	audit(client, tellers)
}
