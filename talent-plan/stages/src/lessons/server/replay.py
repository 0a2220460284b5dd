"""Repeats the steps of a stage that failed. The steps are at the end of this file, and you can change them."""
import itertools, os, re, resource, shutil, signal, socket, subprocess, tempfile, time

clients, events, server, port = {}, [], None, None


class Wrong(Exception):
    pass


def show(data):
    return repr(data[:80]) + ("..." if len(data) > 80 else "")


def start(command):
    """Starts the server in the directory `data`."""
    global server, port
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    events.append(f"start {command} --addr 127.0.0.1:{port}")
    server = subprocess.Popen(f"exec {command} --addr 127.0.0.1:{port}", shell=True, cwd="data", start_new_session=True)


def kill():
    events.append("kill -9")
    if server.poll() is None:
        os.killpg(server.pid, signal.SIGKILL)
    server.wait()
    clients.clear()


def connect(client):
    deadline = time.monotonic() + 20
    while server.poll() is None and time.monotonic() < deadline:
        try:
            connection = socket.create_connection(("127.0.0.1", port), timeout=5)
        except OSError:
            time.sleep(0.01)
            continue
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
        clients[client] = connection, connection.makefile("rb")
        return
    raise Wrong(f"client {client} cannot connect")


def close(client):
    events.append(f"client {client} disconnects")
    for part in clients.pop(client):
        part.close()


def send(client, data):
    events.append(f"client {client} sends {show(data)}")
    try:
        clients[client][0].sendall(data)
    except OSError as error:
        events.append(f"client {client}: {error}")


def receive(client):
    """Returns one reply, or no bytes if the server has closed the connection."""
    stream = clients[client][1]
    try:
        reply = stream.readline()
        if reply.startswith(b"$") and reply[1:].strip().isdigit():
            reply += stream.read(int(reply[1:]) + 2)
    except socket.timeout:
        raise Wrong(f"client {client} gets no complete reply in 5 s") from None
    except ConnectionError:
        reply = b""
    events.append(f"client {client} gets {show(reply)}" if reply else f"the server disconnects client {client}")
    return reply


def expect(group, replies):
    """Checks that the clients get these replies, in any order. The reply - stands for any error."""
    got = [receive(client) for client in group]
    got = [b"-" if reply.startswith(b"-") and replies == [b"-"] else reply for reply in got]
    if sorted(got) != sorted(replies):
        raise Wrong(f"expected {', '.join(map(show, replies))}, got {', '.join(map(show, got))}")


def shell(command):
    """Runs a command. $PORT and $PID are the port and the process id of the server."""
    done = subprocess.run(command, shell=True, env={**os.environ, "PORT": str(port), "PID": str(server.pid)}, capture_output=True, text=True)
    events.append(f"$ {command}\n{done.stdout}{done.stderr}".rstrip())


def show_trace():
    """Adds a summary of the file `trace`, from the first SET on. strace has written this file."""
    calls = []
    for line in itertools.dropwhile(lambda line: r"SET\r" not in line, open("trace", errors="replace")):
        if re.search(r"^\d+ +(<... )?\w*sync", line):
            calls += ["starts a sync"] * ("resumed" not in line) + ["finishes a sync"] * ("unfinished" not in line)
        elif re.search(r"write\w*\(\d+<[^>]*/data/", line):
            calls.append("writes to a file")
        elif reply := re.search(r'(write|send)\w*\(\d+<socket:.*?"([-+:$].*?)"', line):
            calls.append(f"sends {reply[2]}")
        elif request := re.search(r"\\n(SET|GET|DEL|INCR|PING)\\r", line):
            calls.append(f"reads {request[1]}")
    lines = [f"  {len(list(same))} x {call}" for call, same in itertools.groupby(calls)]
    events[:] = ["\n".join(["the server", *lines, f"syncs: {calls.count('starts a sync')}"])]


def replay(steps, attempts):
    """Runs the steps until a reply is wrong, and prints the last events. A race may need several attempts."""
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(limit, 8192), limit))
    os.chdir(tempfile.mkdtemp(prefix="replay-", dir=os.path.dirname(os.path.abspath(__file__))))
    print(f"The server's files are in {os.path.abspath('data')}")
    for _ in range(attempts):
        shutil.rmtree("data", ignore_errors=True)
        os.mkdir("data")
        events.clear()
        try:
            steps()
        except Wrong as wrong:
            time.sleep(0.2)  # The server may still be printing an error.
            print(*events[-20:], f"WRONG: {wrong}", sep="\n")
            return
        finally:
            kill()
    print(*events[-20:], sep="\n")


def steps():
