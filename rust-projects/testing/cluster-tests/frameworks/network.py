"""Machines that are network namespaces. They need Linux, `unshare`, `nsenter` and `ip`."""

import os
import subprocess
import sys

from harness import PYTHON, Machine, call, install


def enter_own_network():
    """Installs the frameworks, and starts this program again in a new network namespace."""
    if "IN_OWN_NETWORK" not in os.environ:
        install()
        os.execvpe("unshare", ["unshare", "--map-root-user", "--net", *PYTHON, *sys.argv], {**os.environ, "IN_OWN_NETWORK": "1"})


def shell(script, prefix=()):
    subprocess.run([*prefix, "sh", "-ec", script], check=True)


def create_machines(run):
    """Returns three machines on a bridge. They get loopback addresses, for which kvs-node needs no certificates."""
    setup = "ip link set lo up; ip route del table local 127.0.0.0/8; echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet"
    shell(f"{setup}; ip link add hub up type bridge; ip addr add 127.0.1.9/24 dev hub scope link")
    machines = []
    for id in 1, 2, 3:
        holder = run.start("network", ["unshare", "--net", "sh", "-c", "echo; exec cat"], stdout=subprocess.PIPE)
        holder.stdout.readline()
        machine = Machine(run, f"127.0.1.{id}", ["nsenter", "--net", f"--target={holder.pid}"])
        shell(f"ip link add port{id} up master hub type veth peer name eth0 netns {holder.pid}")
        shell(f"{setup}; ip link set eth0 up; ip addr add {machine.host}/24 dev eth0 scope link", machine.prefix)
        machines.append(machine)
    return machines


def blackhole(action, machine, machines):
    """Adds or deletes the routes that drop all packets between `machine` and the other machines."""
    for other in set(machines) - {machine}:
        shell(f"ip route {action} blackhole {other.host}", machine.prefix)
        shell(f"ip route {action} blackhole {machine.host}", other.prefix)


def leader(sentinels):
    """Returns the address of the leader if all `sentinels` name the same one."""
    replies = {call(sentinel, "SENTINEL GET-MASTER-ADDR-BY-NAME keyproof") for sentinel in sentinels}
    return len(replies) == 1 and ":".join(replies.pop().split()[2::2])


def healthy_leader(sentinels):
    """Returns the address of the leader if it accepts writes, and the other two machines follow it."""
    address = leader(sentinels)
    if address and call(address, "SET ready 1") == "+OK\r\n":
        replies = "".join(call(sentinel, "SENTINEL REPLICAS keyproof") for sentinel in sentinels).split()
        flags = [replies[at + 2] for at, word in enumerate(replies) if word == "flags"]
        return flags == ["slave"] * 6 and "err" not in replies and address
