"""Tests a cluster with TiKV's clients for Go and Python: tikv_clients.py juicefs|bank ADDRESSES PID_OF_THE_LEADER [FILES]"""

import filecmp
import os
import random
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

TEST, ADDRESSES, LEADER = sys.argv[1:4]
ACCOUNTS = [b"account%d" % number for number in range(8)]


def juicefs():
    """JuiceFS contains the Go client. It stores, lists and reads files; the leader is killed after the first ten."""
    count = int(sys.argv[4]) if len(sys.argv) > 4 else 40
    volume = f"tikv://{ADDRESSES}/volume"
    program = [Path(__file__).parent / "python_modules/bin/juicefs", "--no-agent"]
    environment = {**os.environ, "volume": volume}
    with tempfile.TemporaryDirectory() as name:
        work = Path(name)
        (work / "in").mkdir()
        for number in range(count):
            (work / f"in/{number}").write_text(f"file {number}")
        subprocess.run([*program, "format", "--bucket", work / "blobs", volume, "volume"], check=True)
        with subprocess.Popen([*program, "--verbose", "sync", "--threads=2", f"{work}/in/", "jfs://volume/"],
                              env=environment, stderr=subprocess.PIPE, text=True) as upload:
            copied = 0
            for line in upload.stderr:
                if "Copied" in line:
                    copied += 1
                    if copied == 10:
                        os.kill(int(LEADER), signal.SIGKILL)
                elif "<DEBUG>" not in line:
                    print(line, end="")
        assert upload.returncode == 0 and copied >= count, copied
        subprocess.run([*program, "sync", "jfs://volume/", f"{work}/out/"], env=environment, check=True)
        equal, _, _ = filecmp.cmpfiles(work / "in", work / "out", os.listdir(work / "in"), shallow=False)
        assert len(equal) == count, len(equal)


def connect():
    from tikv_client import TransactionClient
    return TransactionClient.connect(ADDRESSES.split(","))


def teller():
    """Moves money until it is killed. Prints a line when it has locked an account."""
    client = connect()
    while True:
        source, target = sorted(random.sample(ACCOUNTS, 2))
        transaction = client.begin(pessimistic=True)
        try:
            for account, amount in [(source, -7), (target, 7)]:
                transaction.put(account, b"%d" % (int(transaction.get_for_update(account) or 0) + amount))
                print("locked", flush=True)
            transaction.commit()
        except Exception:
            os._exit(0)


def bank():
    """Kills clients that hold locks. Another client must be able to lock all accounts, and must find no money missing."""
    for locks in [8, 7]:
        with subprocess.Popen([sys.executable, __file__, "teller", ADDRESSES, LEADER], stdout=subprocess.PIPE) as other:
            for _ in range(locks):
                other.stdout.readline()
            other.kill()
    client = connect()
    # The locks of this client last 20 s, and each attempt waits only a few seconds.
    for _ in range(200):
        transaction = client.begin(pessimistic=True)
        try:
            balances = [int(transaction.get_for_update(account) or 0) for account in ACCOUNTS]
        except Exception as error:
            assert "lock" in str(error).lower() or "conflict" in str(error).lower(), error
            transaction.commit()
            continue
        transaction.commit()
        assert sum(balances) == 0 and any(balances), balances
        # A thread of the client can crash the interpreter while it shuts down.
        os._exit(0)
    raise AssertionError("the accounts stay locked")


globals()[TEST]()
