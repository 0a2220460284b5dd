//! Tests the program `kvs-admin` from outside.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use commands::keyspace;
use commands::rdb;
use serde_json::Value;
use storage::kvs::{LogEngine, Options};
use storage::{Batch, Checkpoint, Engine, Reader};
use tempfile::TempDir;
use test_support::{SmallDisk, skip, stderr, stdout};

use crate::support::{assert_code, run};

/// An offset in the segment of [`sample_data`] that belongs to the value of `greeting`.
const IN_FIRST_WRITE: usize = 78;

fn json(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"))
}

fn options() -> Options {
    Options {
        background: false,
        ..Options::small()
    }
}

struct Data {
    _root: TempDir,
    root: PathBuf,
    dir: String,
}

impl Data {
    fn path(&self, name: &str) -> String {
        self.root
            .join(name)
            .to_str()
            .expect("temporary paths are UTF-8")
            .to_owned()
    }

    fn segment(&self) -> PathBuf {
        Path::new(&self.dir).join("0000000001.segment")
    }

    fn flip_bit(&self, offset: usize) {
        let mut bytes = fs::read(self.segment()).unwrap();
        bytes[offset] ^= 1;
        fs::write(self.segment(), bytes).unwrap();
    }

    /// Returns the names and contents of all files except the lock file.
    fn files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let mut files: Vec<_> = fs::read_dir(&self.dir)
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .filter(|path| !path.ends_with("LOCK"))
            .map(|path| (path.clone(), fs::read(&path).unwrap()))
            .collect();
        files.sort();
        files
    }
}

/// Creates a data directory with three strings, one of which is binary, and a fourth string that
/// has expired. No process uses the directory.
fn sample_data() -> Data {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().to_owned();
    let dir = path.join("data");
    let engine = LogEngine::open(&dir, options()).unwrap();
    for (key, value, expires) in [
        (&b"greeting"[..], &b"hello"[..], None),
        (b"later", b"soon gone", Some(u64::MAX)),
        (b"\xff", b"\xfe\xfd", None),
        (b"past", b"gone", Some(1)),
    ] {
        let mut batch = Batch::new();
        keyspace::set(&mut batch, key, value, expires);
        engine.write(&batch).unwrap();
    }
    engine.close().unwrap();
    let dir = dir.to_str().expect("temporary paths are UTF-8").to_owned();
    Data {
        _root: root,
        root: path,
        dir,
    }
}

/// Returns the string that a server would show for a key.
fn get(engine: &LogEngine, key: &str) -> Option<String> {
    let mut pairs = commands::stored_pairs(engine, Default::default()).map(Result::unwrap);
    match pairs.find(|pair| pair.key == key)?.value {
        rdb::Value::String(string) => Some(String::from_utf8(string.into()).unwrap()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn verify_and_repair_leave_an_undamaged_directory_unchanged() {
    let data = sample_data();
    let before = data.files();
    let output = run(&["verify", &data.dir]);
    assert_code(&output, 0);
    assert!(stdout(&output).ends_with("sound\n"), "{output:?}");
    assert_eq!(stderr(&output), "");

    let report = json(&run(&["verify", "--json", &data.dir]));
    assert_eq!(report["sound"], true);
    assert_eq!(report["segments"][0]["kind"], "log");
    assert_eq!(report["segments"][0]["hint"], "used");
    assert_eq!(report["segments"][0]["records"], 6);

    let output = run(&["repair", &data.dir]);
    assert_code(&output, 0);
    assert!(stdout(&output).contains("nothing to do"));
    assert_eq!(data.files(), before);
}

#[test]
fn repair_removes_the_damage_that_verify_reports() {
    let data = sample_data();
    data.flip_bit(IN_FIRST_WRITE);
    let before = data.files();

    let output = run(&["verify", &data.dir]);
    assert_code(&output, 1);
    assert!(
        stdout(&output).contains("damage  0000000001.segment at 32"),
        "{output:?}"
    );
    assert!(stdout(&output).contains("kvs-admin repair --dry-run"));

    let output = run(&["repair", "--dry-run", "--json", &data.dir]);
    assert_code(&output, 1);
    let plan = json(&output);
    assert_eq!(plan["dropped"][0]["offset"], 32);
    assert_eq!(data.files(), before);

    let output = run(&["repair", "--json", &data.dir]);
    assert_code(&output, 0);
    let done = json(&output);
    assert_eq!(done["actions"], plan["actions"]);
    assert_eq!(done["actions"][1]["records"], 5);

    assert_code(&run(&["verify", &data.dir]), 0);
    let engine = LogEngine::open(Path::new(&data.dir), options()).unwrap();
    assert_eq!(
        get(&engine, "greeting"),
        None,
        "the damaged value must be missing after the repair"
    );
    assert_eq!(get(&engine, "later").as_deref(), Some("soon gone"));
}

#[test]
fn dry_run_names_the_keys_that_the_repair_changes() {
    for has_hint_file in [true, false] {
        let data = sample_data();
        data.flip_bit(
            fs::read(data.segment())
                .unwrap()
                .windows(5)
                .position(|it| it == b"hello")
                .unwrap(),
        );
        if !has_hint_file {
            fs::remove_file(data.segment().with_extension("hint")).unwrap();
        }

        let plan = json(&run(&["repair", "--dry-run", "--json", &data.dir]));
        assert_eq!(
            plan["key_findings"].as_array().map(Vec::len),
            Some(1),
            "{plan}"
        );
        assert_eq!(plan["key_findings"][0]["key"], "greeting");

        let done = json(&run(&["repair", "--json", &data.dir]));
        assert_eq!(done["key_findings"], plan["key_findings"]);
    }
}

#[test]
fn repair_restores_a_lost_internal_record() {
    let data = sample_data();
    // The entry of `past` in the index of expiry times.
    let entry = [&b"e"[..], &1_u64.to_be_bytes(), b"past"].concat();
    let engine = LogEngine::open(Path::new(&data.dir), options()).unwrap();
    engine.write(Batch::new().delete(entry.clone())).unwrap();
    engine.close().unwrap();

    let output = run(&["check", "--json", &data.dir]);
    assert_code(&output, 1);
    let findings = &json(&output)["key_findings"];
    assert_eq!(findings[0]["key"], "past");

    let output = run(&["repair", "--json", &data.dir]);
    assert_eq!(&json(&output)["key_findings"], findings);
    assert_code(&run(&["check", &data.dir]), 0);
    let engine = LogEngine::open(Path::new(&data.dir), options()).unwrap();
    assert!(engine.contains(&entry).unwrap());
}

#[test]
fn export_contains_keys_and_values_as_clients_see_them() {
    let data = sample_data();
    let output = run(&["copy", "--to=-", "--from", &data.dir]);
    assert_code(&output, 0);
    let lines = stdout(&output);
    let lines: Vec<_> = lines.lines().collect();
    assert_eq!(
        lines,
        [
            r#"{"key":"greeting","value":"hello"}"#,
            r#"{"key":"later","value":"soon gone","expires_at_ms":9223372036854775807}"#,
            r#"{"key_base64":"/w==","value_base64":"/v0="}"#,
        ]
    );
}

#[test]
fn stats_count_keys_and_bytes() {
    let data = sample_data();
    let before = data.files();
    let output = run(&["stats", "--json", &data.dir]);
    assert_code(&output, 0);
    let figures = json(&output);
    assert_eq!(figures["keys"], 6);
    assert_eq!(figures["segments"], 1);
    assert_eq!(figures["segments_opened_by_hint"], 1);
    assert!(figures["disk_bytes"].as_u64() > figures["live_bytes"].as_u64());
    assert!(stdout(&run(&["stats", &data.dir])).contains("keys             6"));
    assert_eq!(data.files(), before);
}

#[test]
fn a_backup_restores_to_the_same_data() {
    let data = sample_data();
    let backup = data.path("backup/monday");
    let restored = data.path("restored");
    let output = run(&["backup", &data.dir, &backup]);
    assert_code(&output, 0);
    assert_eq!(stderr(&output), "");

    data.flip_bit(IN_FIRST_WRITE);
    fs::create_dir(&restored).unwrap();
    let output = run(&["restore", &backup, &restored, "--json"]);
    assert_code(&output, 0);
    assert_eq!(json(&output)["files"], 5);
    let engine = LogEngine::open(Path::new(&restored), options()).unwrap();
    assert_eq!(get(&engine, "greeting").as_deref(), Some("hello"));
    drop(engine);

    let output = run(&["restore", &backup, &data.dir]);
    assert_code(&output, 1);
    assert!(stderr(&output).contains("not empty"), "{output:?}");

    let output = run(&["restore", &data.path("new"), &backup]);
    assert_code(&output, 2);
    assert!(stderr(&output).contains("restore BACKUP DIR"), "{output:?}");
}

#[test]
fn backup_whose_end_is_cut_off_is_not_restored() {
    let data = sample_data();
    let backup = data.path("backup");
    assert_code(&run(&["backup", &data.dir, &backup]), 0);
    let segment = data.path("backup/0000000001.segment");
    let bytes = fs::read(&segment).unwrap();
    fs::write(&segment, &bytes[..bytes.len() / 3]).unwrap();
    assert_code(&run(&["verify", &backup]), 1);
    assert_code(&run(&["restore", &backup, &data.path("restored")]), 1);
}

#[test]
fn backup_without_an_intact_segment_list_is_not_restored() {
    for list in ["", "damaged"] {
        let data = sample_data();
        let backup = data.path("backup");
        let restored = data.path("restored");
        assert_code(&run(&["backup", &data.dir, &backup]), 0);
        fs::remove_file(data.path("backup/0000000001.segment")).unwrap();
        fs::write(data.path("backup/segments.hint"), list).unwrap();

        assert_code(&run(&["verify", &backup]), 1);
        let output = run(&["restore", &backup, &restored]);
        assert_code(&output, 1);
        assert!(stderr(&output).contains("kvs-admin backup"), "{output:?}");
        assert_code(&run(&["backup", &backup, &restored]), 0);
    }
}

#[test]
#[ignore = "needs root"]
fn read_only_backup_is_restored_into_a_mount_point() {
    let data = sample_data();
    let backup = data.path("backup");
    let restored = data.path("restored");
    let mount = |dir: &str| SmallDisk::mount(Path::new(dir), 16);
    let (Ok(_source), Ok(_target)) = (mount(&backup), mount(&restored)) else {
        return skip("no disk can be mounted");
    };

    fs::create_dir(data.path("restored/lost+found")).unwrap();
    assert_code(&run(&["backup", &data.dir, &backup]), 0);
    let remount = Command::new("mount")
        .args(["-o", "remount,ro", &backup])
        .status();
    assert!(remount.unwrap().success());

    assert_code(&run(&["verify", &backup]), 0);
    assert_code(&run(&["repair", "--dry-run", &backup]), 0);
    assert_code(&run(&["restore", &backup, &restored]), 0);
    let engine = LogEngine::open(Path::new(&restored), options()).unwrap();
    assert_eq!(get(&engine, "greeting").as_deref(), Some("hello"));
}

#[test]
fn failed_copy_into_an_existing_directory_can_be_repeated() {
    let data = sample_data();
    let backup = data.path("backup");
    fs::create_dir(&backup).unwrap();
    // The first flip damages the source, and the second one restores it.
    for code in [1, 0] {
        data.flip_bit(IN_FIRST_WRITE);
        assert_code(&run(&["backup", &data.dir, &backup]), code);
    }
}

#[test]
fn existing_target_is_closed_to_other_users() {
    use std::os::unix::fs::PermissionsExt;
    let data = sample_data();
    let backup = data.path("backup");
    fs::create_dir(&backup).unwrap();
    fs::set_permissions(&backup, fs::Permissions::from_mode(0o777)).unwrap();
    assert_code(&run(&["backup", &data.dir, &backup]), 0);
    assert_eq!(
        fs::metadata(&backup).unwrap().permissions().mode() & 0o777,
        0o700
    );
}

#[test]
fn engine_refuses_the_target_of_an_interrupted_restore() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("copy.partial")).unwrap();
    let error = LogEngine::open(dir.path(), options()).unwrap_err();
    assert!(error.to_string().contains("incomplete copy"), "{error}");
}

#[test]
fn verify_reports_damage_even_if_its_output_is_closed() {
    let data = sample_data();
    data.flip_bit(IN_FIRST_WRITE);
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut verify = Command::new(env!("CARGO_BIN_EXE_kvs-admin"));
    let output = verify.args(["verify", &data.dir]).stdout(writer).output();
    assert_code(&output.unwrap(), 1);
}

#[test]
fn a_damaged_directory_is_not_backed_up() {
    let data = sample_data();
    data.flip_bit(IN_FIRST_WRITE);
    let backup = data.path("backup");
    let output = run(&["backup", &data.dir, &backup]);
    assert_code(&output, 1);
    assert!(stderr(&output).contains("kvs-admin verify"), "{output:?}");
    let names: Vec<_> = fs::read_dir(&data.root)
        .unwrap()
        .map(|e| e.unwrap().file_name())
        .collect();
    assert_eq!(names, ["data"], "the failed backup must leave no files");
}

#[test]
fn a_directory_in_use_is_refused_by_every_command() {
    let data = sample_data();
    let backup = data.path("backup");
    let engine = LogEngine::open(Path::new(&data.dir), options()).unwrap();
    let commands: &[&[&str]] = &[
        &["verify", &data.dir],
        &["repair", &data.dir],
        &["repair", "--dry-run", &data.dir],
        &["stats", &data.dir],
        &["copy", "--to=-", "--from", &data.dir],
        &["backup", &data.dir, &backup],
    ];

    for command in commands {
        let output = run(command);
        assert_code(&output, 1);
        assert!(
            stderr(&output).contains("in use by another process: stop it first"),
            "{output:?}"
        );
        assert_eq!(stdout(&output), "");
    }
    assert!(engine.get(b"rgreeting").unwrap().is_some());
}

#[test]
fn directory_without_data_is_refused_and_not_changed() {
    let data = sample_data();
    let empty = data.path("empty");
    let missing = data.path("missing");
    let backup = data.path("backup");
    fs::create_dir(&empty).unwrap();
    for dir in [&empty, &missing] {
        for command in [
            &["verify"][..],
            &["repair"],
            &["stats"],
            &["copy", "--to=-", "--from"],
        ] {
            let output = run(&[command, &[dir]].concat());
            assert_code(&output, 1);
            assert!(stderr(&output).contains(dir.as_str()), "{output:?}");
        }
        assert_code(&run(&["backup", dir, &backup]), 1);
    }
    assert_eq!(fs::read_dir(&empty).unwrap().count(), 0);
    assert!(!Path::new(&missing).exists() && !Path::new(&backup).exists());
}

#[test]
fn error_says_which_other_engine_owns_the_directory() {
    let data = sample_data();
    let identity = Path::new(&data.dir).join("KEYPROOF");
    fs::write(&identity, "keyproof sled 1\n").unwrap();
    let backup = data.path("backup");
    for command in [&["verify", &data.dir][..], &["backup", &data.dir, &backup]] {
        let output = run(command);
        assert_code(&output, 1);
        assert!(stderr(&output).contains("engine `sled`"), "{output:?}");
    }
}

#[test]
fn export_of_a_damaged_directory_fails_and_suggests_a_remedy() {
    let data = sample_data();
    // This byte belongs to the first value.
    data.flip_bit(78);
    let output = run(&["copy", "--to=-", "--from", &data.dir]);
    assert_code(&output, 1);
    let message = stderr(&output);
    assert!(
        message.contains("0000000001.segment is corrupt at offset"),
        "{message}"
    );
    assert!(
        message.contains(&format!("`kvs-admin repair {}`", data.dir)),
        "{message}"
    );
}

#[test]
fn invalid_command_line_exits_with_code_2_and_help_with_0() {
    let data = sample_data();
    let inside = format!("{}/backup", data.dir);
    let misuses: &[&[&str]] = &[
        &["copy", "--replace", "--from", &data.dir, "--to", &data.dir],
        &["copy", "--from=rediss://127.0.0.1:1", "--to=-"],
        &[
            "copy",
            "--from=redis://127.0.0.1:1",
            "--to=-",
            "--tls-ca=ca.crt",
        ],
        &[],
        &["verify"],
        &["verify", "a", "b"],
        &["unknown", &data.dir],
        &["backup", &data.dir],
        &["backup", &data.dir, &inside],
        &["backup", &data.dir, &data.dir],
        &["completions", "no-shell"],
    ];

    for misuse in misuses {
        let output = run(misuse);
        assert_code(&output, 2);
        assert_eq!(stdout(&output), "", "{misuse:?}");
        assert!(!stderr(&output).is_empty());
    }

    let help = run(&["--help"]);
    assert_code(&help, 0);
    assert!(stdout(&help).contains("kvs-admin backup /var/lib/kvs /backup/monday"));
}

#[test]
fn command_line_completions_are_generated_for_each_shell() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let output = run(&["completions", shell]);
        assert_code(&output, 0);
        assert!(stdout(&output).contains("dry-run"), "{shell}");
    }
}

#[test]
fn state_of_a_node_is_neither_repaired_nor_restored() {
    let data = sample_data();
    let state = data.path("state");
    let other = data.path("state-1");
    assert_code(&run(&["restore", &data.dir, &state]), 0);
    fs::write(data.path("NODE"), "").unwrap();
    for output in [
        run(&["repair", &state]),
        run(&["restore", &data.dir, &other]),
    ] {
        assert_code(&output, 1);
        assert!(stderr(&output).contains("cluster remove"), "{output:?}");
    }
}

/// Answers one client like a server that calls `save` for `SAVE CHECKPOINT`.
fn serve_checkpoint(listener: &TcpListener, save: impl Fn()) {
    let (socket, _) = listener.accept().unwrap();
    for line in BufReader::new(&socket).lines() {
        let reply = match line.unwrap().as_str() {
            "CHECKPOINT" => {
                save();
                "+OK\r\n"
            }
            _ => continue,
        };
        (&socket).write_all(reply.as_bytes()).unwrap();
    }
}

#[test]
fn backup_of_a_running_server_needs_a_new_undamaged_checkpoint() {
    let data = sample_data();
    let engine = LogEngine::open(Path::new(&data.dir), options()).unwrap();
    engine.put(b"latest", b"value").unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let saved = Path::new(&data.dir).join("bgsave");

    std::thread::spawn(move || {
        // The first checkpoint loses a segment, and the second is complete.
        serve_checkpoint(&listener, || {
            engine.checkpoint(&saved).unwrap();
            fs::remove_file(saved.join("0000000001.segment")).unwrap();
        });
        serve_checkpoint(&listener, || engine.checkpoint(&saved).unwrap());
        // A server with another data directory creates no backup here.
        serve_checkpoint(&listener, || {});
    });

    let backup = |to| run(&["backup", &data.dir, &data.path(to), "--addr", &addr]);
    // An unusable target is refused before the server is asked.
    fs::create_dir_all(data.path("sunday/other")).unwrap();
    assert!(stderr(&backup("sunday")).contains("not empty"));
    assert!(stderr(&backup("monday")).contains("damaged"));
    assert!(!data.root.join("data/bgsave").exists());

    assert_code(&backup("monday"), 0);
    assert!(!data.root.join("data/bgsave").exists());
    let copy = LogEngine::open(&data.root.join("monday"), options()).unwrap();
    assert!(copy.contains(b"latest").unwrap());

    assert!(stderr(&backup("tuesday")).contains("not its data directory"));
}

#[test]
fn second_backup_of_a_running_server_says_that_a_backup_is_in_progress() {
    let data = sample_data();
    let engine = LogEngine::open(Path::new(&data.dir), options()).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let backup = |to, addr| run(&["backup", &data.dir, &data.path(to), "--addr", addr]);
    std::thread::scope(|scope| {
        let first = scope.spawn(|| backup("first", &addr));
        serve_checkpoint(&listener, || {
            engine.checkpoint(&data.root.join("data/bgsave")).unwrap();
            // The second backup must stop before it connects.
            let second = backup("second", "127.0.0.1:1");
            assert_code(&second, 1);
            assert!(stderr(&second).contains("in progress"), "{second:?}");
        });
        assert_code(&first.join().unwrap(), 0);
    });
}

#[test]
fn exit_code_is_kept_if_stderr_is_unwritable() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvs-admin"));
    let (_, closed_pipe) = std::io::pipe().unwrap();
    command
        .args(["verify", "/dev/null/data"])
        .stderr(closed_pipe);
    assert_eq!(command.status().unwrap().code(), Some(1));
}

#[test]
#[ignore = "needs root"]
fn directory_of_another_user_is_not_changed() {
    let data = sample_data();
    let identity = Path::new(&data.dir).join("KEYPROOF");
    if std::os::unix::fs::chown(&identity, Some(12345), None).is_err() {
        return skip("only root can change the owner of a file");
    }

    for command in [&["stats"][..], &["repair"], &["copy", "--to=-", "--from"]] {
        let output = run(&[command, &[&data.dir]].concat());
        assert_code(&output, 1);
        assert!(stderr(&output).contains("sudo -u '#12345'"), "{output:?}");
    }
    assert_code(&run(&["verify", &data.dir]), 0);

    fs::remove_file(&identity).unwrap();
    let segment = identity.with_file_name("0000000001.segment");
    std::os::unix::fs::chown(segment, Some(12345), None).unwrap();
    assert!(stderr(&run(&["repair", &data.dir])).contains("sudo -u '#12345'"));
}

#[test]
fn control_characters_from_a_server_are_escaped() {
    let data = sample_data();
    let _running = LogEngine::open(Path::new(&data.dir), options()).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        stream.write_all(b"-ERR \x1b[2J\r\n").unwrap();
        std::io::copy(&mut stream, &mut std::io::sink())
    });
    let output = run(&["backup", &data.dir, &data.path("copy"), "--addr", &addr]);
    assert!(stderr(&output).contains("ERR \\u001b[2J"), "{output:?}");
}

#[test]
fn backup_with_control_characters_in_its_name_is_refused() {
    let data = sample_data();
    let head = serde_json::json!({
        "keyproof-backup": 2,
        "name": "x\nplace 2 127.0.0.1:1",
        "cluster": "00",
        "term": 1,
        "index": 1,
        "format": kvstore_raft::FORMAT,
    });
    fs::write(data.path("backup"), format!("{head}\n")).unwrap();
    let output = run(&["verify", &data.path("backup")]);
    assert!(stderr(&output).contains("control char"), "{output:?}");
}

#[test]
fn wrong_kind_of_path_is_answered_with_the_right_command() {
    let data = sample_data();
    let node = data.path("");
    let file = data.path("NODE");
    let new = data.path("new");
    fs::write(&file, "").unwrap();
    let cases: [(&[&str], _); 5] = [
        (&["verify", &node], "subdirectory `state`"),
        (&["stats", &node], "subdirectory `state`"),
        (&["restore", &file, &new], "`kvs-admin cluster restore`"),
        (
            &[
                "cluster",
                "restore",
                &data.dir,
                "--id=1",
                "--data-dir",
                &new,
            ],
            "`kvs-admin restore`",
        ),
        (&["cluster", "backup", "-"], "standard output"),
    ];
    for (args, advice) in cases {
        let message = stderr(&run(args));
        assert!(message.contains(advice), "{message}");
    }
}

#[test]
fn backup_refuses_a_directory_that_the_running_server_does_not_use() {
    let data = sample_data();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let output = run(&["backup", &data.dir, &data.path("copy"), "--addr", &addr]);
    assert!(stderr(&output).contains("not its data directory"));
    assert!(!data.root.join("copy").exists());
}
