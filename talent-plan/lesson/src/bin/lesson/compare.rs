//! `lesson compare`: measures the learner's store and our solution under the same load.

use std::fs;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use lesson::lessons::server::{Connection, Server, bulk, request};
use lesson::project::Project;
use lesson::{Error, Lesson, Process, Program, Series, Status, lessons, readme};
use serde_json::{Value, json};

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  lesson compare                        compare for the last milestone that you finished
  lesson compare --lesson 3             use the load of milestone 3: one client
  lesson compare --with ../old/kvs      compare with another version of your program")]
pub(crate) struct Arguments {
    /// The milestone, from 2 to 5 [default: the last one that you finished]
    #[arg(long, value_name = "LESSON", value_parser = lessons::find)]
    lesson: Option<&'static Lesson>,
    /// An executable file to compare with [default: our solution, in your language]
    #[arg(long, value_name = "PROGRAM")]
    with: Option<String>,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

/// The load of a milestone.
struct Load {
    lesson: &'static str,
    /// The number of connections. With 0, each operation is a run of the program.
    clients: usize,
    /// The number of writes, and also of reads.
    operations: usize,
    value_bytes: usize,
}

/// Keys are overwritten, so that the store has old values to compact.
const WRITES_PER_KEY: usize = 4;

const LOADS: [Load; 4] = [
    Load {
        lesson: "2",
        clients: 0,
        operations: 128,
        value_bytes: 16_000,
    },
    Load::server("3", 1),
    Load::server("4", 8),
    Load::server("5", 64),
];

/// The key for `--json` and the heading of each result of [`Load::measure`].
const MEASURES: [(&str, &str); 5] = [
    ("writes_per_second", "Writes per second (more is better)"),
    ("reads_per_second", "Reads per second (more is better)"),
    ("syncs_per_1000_writes", "Syncs per 1,000 writes"),
    ("bytes_on_disk", "Bytes on disk, including reserved space"),
    ("open_ms", "Milliseconds to open the store and read a key"),
];

/// The length of the longer bar, in characters.
const BAR_WIDTH: f64 = 40.0;

pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode, Error> {
    let project = Project::of_lesson(lessons::find(LOADS[0].lesson)?)?.lock()?;
    let finished = project.finished_lessons()?;
    let chosen = arguments.lesson.map_or(finished, |lesson| vec![lesson]);
    let is_chosen = |load: &&Load| chosen.iter().any(|lesson| lesson.name == load.lesson);
    let load = LOADS.iter().rfind(is_chosen).ok_or(
        "`lesson compare` works for milestones 2 to 5; finish milestone 2, or pass one of them with --lesson",
    )?;

    let yours = project.build()?;
    let solution = tempfile::tempdir()?;
    let (name, other) = match &arguments.with {
        Some(path) if Path::new(path).is_file() => (
            path.rsplit('/').next().unwrap_or_default(),
            Program::new(&[path], Path::new(".")).ok_or("there is no program")?,
        ),
        Some(path) => return Err(format!("{path} is not a file; correct --with").into()),
        None => ("ours", load.build_solution(&project, solution.path())?),
    };

    // The directory for temporary files may be in memory, where a sync takes no time.
    fs::create_dir_all(project.failures())?;
    let measure = |program: &Program| {
        eprintln!("Measuring {program} ...");
        let directory = tempfile::tempdir_in(project.failures())?;
        load.measure(program, directory.path()).map_err(|error| {
            let advice = format!("`lesson --lesson {}` tests your program", load.lesson);
            Error::from(format!("cannot measure {program}: {error}\n{advice}"))
        })
    };
    let results = [("yours", measure(&yours)?), (name, measure(&other)?)];

    let text = if arguments.json {
        load.to_json(&results).to_string()
    } else {
        load.describe() + &plot(&results)
    };
    writeln!(command_line::stdout(), "{text}")?;

    if let Some(portfolio) = project.portfolio()?
        && arguments.with.is_none()
        && !arguments.json
        && portfolio.write_section("benchmark", &load.to_markdown(&results))?
    {
        eprintln!("\nThese results are now in your {}.", readme::FILE);
    }
    Ok(ExitCode::SUCCESS)
}

/// The name of each program, and its values for [`MEASURES`].
type Results<'a> = [(&'a str, [f64; MEASURES.len()]); 2];

fn plot(results: &Results<'_>) -> String {
    let [(your_name, your_values), (other_name, other_values)] = results;
    let width = your_name.len().max(other_name.len());

    let mut text = String::new();
    for (index, (_, heading)) in MEASURES.iter().enumerate() {
        text += &format!("\n\n{heading}");
        let longest = your_values[index].max(other_values[index]);
        for (name, values) in results {
            let value = values[index];
            let bar = "█".repeat((value / longest * BAR_WIDTH).ceil() as usize);
            text += &format!("\n  {name:width$} {value:9.0} {bar}");
        }
    }
    text
}

impl Load {
    const fn server(lesson: &'static str, clients: usize) -> Self {
        Self {
            lesson,
            clients,
            operations: 2048,
            value_bytes: 1000,
        }
    }

    /// Builds our solution in `directory`, in the language of `yours` if we have it.
    fn build_solution(&self, yours: &Project, directory: &Path) -> Result<Program, Error> {
        let has = |file| yours.directory.join(file).exists();
        let language = match (has("Cargo.toml"), has("go.mod")) {
            (true, _) => "rust",
            (_, true) => "go",
            _ => "python",
        };

        let lesson = lessons::find(self.lesson)?;
        let ours = Project::create(directory, lesson, &lesson.with_earlier(), language)?;

        // Dependencies such as sled take long to compile, so keep them for the next comparison.
        let builds = yours.failures().join("compare");
        fs::create_dir_all(&builds)?;
        symlink(builds, directory.join("target"))?;
        ours.build()
    }

    fn describe(&self) -> String {
        let sender = match self.clients {
            0 => "one process for each".into(),
            1 => "1 client".into(),
            count => format!("{count} clients"),
        };
        let count = self.operations;
        let bytes = self.value_bytes;
        format!(
            "\nMilestone {}: {count} writes and {count} reads, {sender}. The data is {} values of {bytes} bytes.",
            self.lesson,
            count / WRITES_PER_KEY
        )
    }

    /// Returns the section for the learner's README.
    fn to_markdown(&self, [(_, yours), (_, ours)]: &Results<'_>) -> String {
        let mut text = format!(
            "## Benchmark\n{}\n`lesson compare` measured both programs on my machine.\n\n\
             | | Mine | The course's solution |\n|---|--:|--:|",
            self.describe()
        );
        for (index, (_, heading)) in MEASURES.iter().enumerate() {
            text += &format!("\n| {heading} | {:.0} | {:.0} |", yours[index], ours[index]);
        }
        text
    }

    fn to_json(&self, results: &Results<'_>) -> Value {
        let [yours, other] = results.map(|(name, values)| {
            let mut object = json!({ "name": name });
            for ((key, _), value) in MEASURES.iter().zip(values) {
                object[key] = value.into();
            }
            object
        });
        json!({"lesson": self.lesson, "yours": yours, "other": other})
    }

    /// Returns the values for [`MEASURES`].
    fn measure(&self, program: &Program, directory: &Path) -> Result<[f64; 5], Error> {
        let plain = || program.command();
        let mut store = Store::open(self, &plain, directory, self.clients)?;
        let writes = self.operations as f64 / store.run(self.operations, Operation::Write)?;
        let reads = self.operations as f64 / store.run(self.operations, Operation::Read)?;
        let bytes = allocated_bytes(&store.data);
        store.close();

        let start = Instant::now();
        let mut store = Store::open(self, &plain, directory, self.clients.min(1))?;
        store.run(1, Operation::Read)?;
        let open = start.elapsed().as_secs_f64();
        store.close();

        // strace slows the program down, so the syncs are counted in a run of their own.
        let calls = "trace=fsync,fdatasync,msync,sync,syncfs";
        let options = ["--seccomp-bpf", "-A", "-o", "../syncs", "-e", calls];
        let traced = || program.under_strace(&options);
        let syncs = || {
            let trace = fs::read_to_string(directory.join("syncs")).unwrap_or_default();
            trace.matches("sync(").count() + trace.matches("syncfs(").count()
        };
        let mut store = Store::open(self, &traced, directory, self.clients)?;
        let before = syncs();
        let count = self.operations / WRITES_PER_KEY;
        store.run(count, Operation::Write)?;
        let syncs = (syncs() - before) as f64 * 1000.0 / count as f64;
        store.close();
        Ok([writes, reads, syncs, bytes as f64, open * 1000.0])
    }
}

#[derive(Clone, Copy)]
enum Operation {
    Read,
    Write,
}

/// A program under load. It has a server and connections only from milestone 3 on.
struct Store<'a> {
    load: &'a Load,
    command: &'a dyn Fn() -> Command,
    data: PathBuf,
    server: Option<Server>,
    connections: Vec<Connection>,
}

impl<'a> Store<'a> {
    fn open(
        load: &'a Load,
        command: &'a dyn Fn() -> Command,
        directory: &Path,
        clients: usize,
    ) -> Result<Self, Error> {
        let data = directory.join("data");
        fs::create_dir_all(&data)?;

        let mut server = None;
        let mut connections = Vec::new();
        if clients > 0 {
            let server = server.insert(Server::start(command(), directory)?);
            for _ in 0..clients {
                let mut connection = server
                    .connect()
                    .map_err(|error| error + &server.last_output())?;
                connection.send(request(&["PING"]).as_bytes());
                expect(&mut connection, "+PONG\r\n")?;
                connections.push(connection);
            }
        }

        Ok(Self {
            load,
            command,
            data,
            server,
            connections,
        })
    }

    /// Runs `count` writes or reads, and checks their results. Returns the time in seconds.
    ///
    /// Each client sends its next request when it has got its reply.
    fn run(&mut self, count: usize, operation: Operation) -> Result<f64, Error> {
        let keys = self.load.operations / WRITES_PER_KEY;
        let clients = self.connections.len();
        let key = |number: usize| format!("key{}", number % keys);
        let value = "x".repeat(self.load.value_bytes);
        let (name, value, reply, printed) = match operation {
            Operation::Write => ("set", Some(&*value), "+OK\r\n".into(), ""),
            Operation::Read => ("get", None, bulk(&value), &*value),
        };

        let start = Instant::now();
        // The clients take turns. In its turn, a client reads its previous reply and sends a new
        // request, so each needs one more turn for its last reply.
        for number in 0..count + clients {
            let key = key(number);
            if clients == 0 {
                let mut command = (self.command)();
                command.args([name, &key]).args(value);
                let limit = Duration::from_secs(60);
                let output = Process::run(command.current_dir(&self.data), limit)?;
                if output.status != Status::Code(0) || output.stdout.trim_end() != printed {
                    let status = output.status;
                    let error = output.stderr.trim_end();
                    return Err(
                        format!("`{name} {key}` has a wrong result, {status}\n{error}").into(),
                    );
                }
                continue;
            }

            let connection = &mut self.connections[number % clients];
            if number >= clients {
                expect(connection, &reply)?;
            }
            if number < count {
                let name = name.to_uppercase();
                let words: Vec<_> = [&*name, &key].into_iter().chain(value).collect();
                connection.send(request(&words).as_bytes());
            }
        }
        Ok(start.elapsed().as_secs_f64())
    }

    fn close(self) {
        if let Some(server) = self.server {
            server.kill();
        }
    }
}

fn expect(connection: &mut Connection, reply: &str) -> Result<(), Error> {
    match connection.receive() {
        Ok(got) if got == reply.as_bytes() => Ok(()),
        Ok(got) => Err(format!("wrong reply {:.60}", got.escape_ascii().to_string()).into()),
        Err(_) => Err("a request got no complete reply".into()),
    }
}

/// Returns the disk space of the files below `directory`.
fn allocated_bytes(directory: &Path) -> u64 {
    // The unit of `st_blocks` in stat(2).
    const BLOCK_BYTES: u64 = 512;

    // A compaction may remove a file at any time.
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => allocated_bytes(&entry.path()),
        Ok(metadata) => metadata.blocks() * BLOCK_BYTES,
        Err(_) => 0,
    };
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(size).sum()
}
