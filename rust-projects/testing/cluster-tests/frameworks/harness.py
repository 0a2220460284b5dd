"""Installs the frameworks, and starts servers and applications for the scripts in this directory."""

import argparse
import contextlib
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
PYTHON = [sys.executable, "-B"]
TIMEOUT_S = 180


def install():
    """Installs the pinned packages into this directory, unless they are up to date."""
    npm = ["npm", "ci", "--no-audit", "--no-fund", "--loglevel=error"]
    pip = ["pip3", "install", "--quiet", "--no-deps", "--target=python_modules", "-r", "requirements.txt"]
    for pins, folder, command in (
        (HERE / "package-lock.json", HERE / "node_modules", npm),
        (HERE / "requirements.txt", HERE / "python_modules", pip),
        (HERE / "arq/requirements.txt", HERE / "arq/python_modules", pip),
    ):
        if not folder.exists() or folder.stat().st_mtime < pins.stat().st_mtime:
            shutil.rmtree(folder, ignore_errors=True)
            subprocess.run(command, cwd=pins.parent, check=True)


def memory_limit_mib(budget_mib):
    """Returns the highest resident memory for a budget. Below 256 MiB, only the keys get less, and they have 47 % on a node."""
    return max(budget_mib, round(256 - 0.47 * (256 - budget_mib)))


def argument_parser(description):
    parser = argparse.ArgumentParser(description=description)
    for program in "kvs-server", "kvs-node":
        default = HERE.parents[3] / "target/release" / program
        parser.add_argument(f"--{program}", type=os.path.abspath, default=default, metavar="PATH", help="default: the one in target/release")
    return parser


def call(address, command, password=None):
    """Returns the beginning of the reply to `command`, or "" if the server does not answer."""
    host, port = address.split(":")
    with contextlib.suppress(OSError), socket.create_connection((host, port), 10) as connection:
        if password:
            connection.sendall(f"AUTH {password}\r\n".encode())
            connection.recv(65536)
        connection.sendall(f"{command}\r\n".encode())
        return connection.recv(65536).decode(errors="replace")
    return ""


def until(what, condition):
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + TIMEOUT_S
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {TIMEOUT_S} s until {what}")
        time.sleep(0.1)
    return result


def kill(process):
    """Kills a process and its children."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


class Run(contextlib.ExitStack):
    """Processes and their directory. The directory remains if the run ends with an exception."""

    def __init__(self):
        super().__init__()
        self.dir = Path(tempfile.mkdtemp(prefix="frameworks-"))
        signal.signal(signal.SIGTERM, signal.default_int_handler)

    def __exit__(self, error, *details):
        super().__exit__(error, *details)
        if error:
            print(f"The logs are in {self.dir}", file=sys.stderr)
        else:
            shutil.rmtree(self.dir)

    def start(self, name, command, stdout=None, **variables):
        """Starts a process that writes its messages to the file `name`.log."""
        env = {**os.environ, "PYTHONPATH": f"{HERE}/apps:{HERE}/python_modules", **variables}
        with open(self.dir / f"{name}.log", "a") as log:
            files = {"stdin": subprocess.PIPE, "stdout": stdout or log, "stderr": log}
            process = subprocess.Popen(command, cwd=HERE / "apps", env=env, start_new_session=True, **files)
        self.callback(kill, process)
        return process


class Machine:
    """A host name, and the prefix of a command that runs a program on this host."""

    def __init__(self, run, host="127.0.0.1", prefix=()):
        self.run, self.host, self.prefix = run, host, prefix
        self.programs, self.processes = [], []

    def free_address(self):
        # The bound socket keeps other programs from getting this port, but a server can listen on it.
        reserved = self.run.enter_context(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        return f"{self.host}:{reserved.getsockname()[1]}"

    def start(self, name, *command):
        self.programs.append((name, [*self.prefix, *command]))
        self.processes.append(self.run.start(*self.programs[-1]))

    def crash_and_restart(self, while_down):
        for process in self.processes:
            kill(process)
        while_down()
        self.processes = [self.run.start(*program) for program in self.programs]

    def restart(self):
        for process in self.processes:
            process.terminate()
        for process in self.processes:
            process.wait(TIMEOUT_S)
        self.processes = [self.run.start(*program) for program in self.programs]


def wait_for_writes(address, password=None):
    until(f"{address} accepts a write", lambda: call(address, "SET ready 1", password) == "+OK\r\n")


def start_server(program, machine, name, *options):
    """Starts kvs-server, and returns its address."""
    address = machine.free_address()
    machine.start(name, program, f"--addr={address}", *options)
    wait_for_writes(address)
    return address


def require_binary(path):
    """Exits with the command that builds one of our binaries, if it is missing."""
    if not Path(path).is_file():
        sys.exit(f"{path} does not exist: run `cargo build --release --bin {Path(path).name}`")


def start_nodes(program, machines, *common_options, password=None):
    """Starts kvs-node on each machine. Returns the addresses for Redis clients and for TiKV clients."""
    require_binary(program)

    addresses, peers = ([machine.free_address() for machine in machines] for _ in range(2))
    members = ",".join(f"{id}={peer}" for id, peer in enumerate(peers, 1))
    token = machines[0].run.dir / "token"
    token.touch(0o600)
    token.write_text(os.urandom(24).hex())
    for id, (machine, address, peer) in enumerate(zip(machines, addresses, peers), 1):
        options = [f"--addr={address}", f"--peer-addr={peer}", f"--peer={members}", f"--token-file={token}", *common_options]
        machine.start(f"node-{id}", program, "run", f"--id={id}", f"--data-dir={machine.run.dir}/node-{id}", *options)
    for address in addresses:
        wait_for_writes(address, password)
    return addresses, peers


def start_redis(program, run):
    """Starts Redis or Valkey without persistence, and returns its address."""
    address = Machine(run).free_address()
    run.start("redis", [program, "--bind", "127.0.0.1", "--port", address.split(":")[1], "--dir", run.dir, "--save", ""])
    wait_for_writes(address)
    return address


def single_server(run, args):
    return [start_server(args.kvs_server, Machine(run), "server", f"--data-dir={run.dir}/server")] * 2


def followers(run, args):
    addresses, _ = start_nodes(args.kvs_node, [Machine(run)] * 3)
    return sorted(addresses, key=lambda address: "master" in call(address, "ROLE"))[:2]


if __name__ == "__main__":
    install()
