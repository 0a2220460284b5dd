//! Tests of the applications with a directory whose parts were lost, replaced or changed.

use std::os::unix::fs::symlink;
use std::os::unix::process::ExitStatusExt;

use super::*;

const CHAIN: &str = "zk-profile/chain.json";

fn withdraw(note: &str) -> String {
    format!("mixer withdraw --note {note} --to {ACCOUNT}")
}

#[test]
#[ignore = "slow"]
fn mixer_sends_a_proof_that_prove_has_created() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    done(at, "mixer deposit --note note");
    let payment = format!("--to {ACCOUNT} --fee 0");
    let input = done(at, &format!("mixer input --note note {payment}"));
    write_private(&at.join("input.json"), &input);
    done(
        at,
        "prove mixer --keys zk-profile/keys/mixer --input input.json --out proof",
    );
    let printed = ends_with(
        1,
        at,
        "mixer withdraw --proof proof --to 0x00000000000000000000000000000000000000c1",
    );
    assert!(
        printed.contains("another recipient, relayer, fee"),
        "{printed}"
    );
    let send = format!("mixer withdraw --proof proof {payment}");
    let printed = ends_with(0, at, &send);
    assert!(printed.contains("Paid 1 ether"), "{printed}");
    assert!(printed.contains("one account has made all"), "{printed}");
    assert!(ends_with(1, at, &send).contains("already withdrawn, to 0x"));

    // The first deposit is known to be gone, so it hides no later withdrawal.
    done(at, "mixer deposit --note second");
    let withdrawn = json(&done(at, &format!("{} --json", withdraw("second"))));
    assert_eq!(withdrawn["anonymity_set"], 1);
}

#[test]
#[ignore = "slow"]
fn deployment_of_an_older_format_is_refused_unchanged() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    fs::write(at.join("leaves"), "7").unwrap();
    done(at, "merkle add --leaves leaves");
    let chain = fs::read(at.join(CHAIN)).unwrap();

    let path = at.join("zk-profile/deployments/merkle.json");
    let mut record = json(&fs::read_to_string(&path).unwrap());
    record["format"] = 2.into();
    fs::write(&path, record.to_string()).unwrap();
    let store = at.join("zk-profile/merkle");
    fs::remove_dir_all(&store).unwrap();

    let printed = ends_with(1, at, "merkle add --leaves leaves");
    assert!(printed.contains("cannot read the format"), "{printed}");
    assert_eq!(fs::read(at.join(CHAIN)).unwrap(), chain);
    assert_eq!(json(&fs::read_to_string(&path).unwrap()), record);
    assert!(!store.exists());
}

#[test]
#[ignore = "slow"]
fn applications_follow_a_reorganisation_of_the_chain() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    done(at, "mixer deposit --note first");
    done(at, "token mint --wallet ann 100");
    let before = fs::read(at.join(CHAIN)).unwrap();
    done(at, "mixer deposit --note dropped");
    done(at, &withdraw("first"));
    done(at, &format!("token send --wallet ann --to {ACCOUNT} 30"));
    fs::write(at.join(CHAIN), before).unwrap();
    done(at, "mixer deposit --note third");
    done(at, &withdraw("first"));
    done(at, &withdraw("third"));
    assert!(ends_with(1, at, &withdraw("dropped")).contains("not among"));
    done(at, &format!("token send --wallet ann --to {ACCOUNT} 100"));
}

#[test]
#[ignore = "slow"]
fn member_whose_root_the_chain_dropped_cannot_signal() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    for name in ["ann", "ben"] {
        let leaf = done(at, &format!("merkle new-identity --secret {name}"));
        fs::write(at.join(format!("{name}.leaf")), leaf).unwrap();
    }
    done(at, "merkle add --leaves ann.leaf");
    // Ben's leaf stays in the store, but its root was never sent to this chain.
    let before = fs::read(at.join(CHAIN)).unwrap();
    done(at, "merkle add --leaves ben.leaf");
    fs::write(at.join(CHAIN), before).unwrap();
    ends_with(1, at, "merkle signal --secret ben --scope a --message b");
    assert!(
        done(at, "merkle signal --secret ann --scope a --message b").contains("One of 1 members")
    );
}

#[test]
#[ignore = "slow"]
fn nothing_is_deposited_if_key_or_chain_do_not_fit() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    done(at, "password deploy");
    let keys = at.join("zk-profile/keys/mixer");
    fs::create_dir(&keys).unwrap();
    fs::write(keys.join("mixer.zkey"), "of a ceremony").unwrap();
    assert!(ends_with(1, at, "mixer deposit --note first").contains("no manifest.json"));
    // A command that was killed leaves its key under this name.
    fs::rename(&keys, keys.with_extension("unfinished")).unwrap();
    done(at, "mixer deposit --note first");

    let refused = |expected| {
        let printed = ends_with(1, at, "mixer deposit --note second");
        assert!(printed.contains(expected), "{printed}");
        assert!(!at.join("second").exists());
    };
    fs::write(keys.join("mixer.zkey"), "damaged").unwrap();
    refused("restore the key");
    fs::remove_dir_all(&keys).unwrap();
    refused("restore the key");
    done(at, "setup mixer --out zk-profile/keys/mixer");
    refused("restore the key");
    let chain = fs::read_to_string(at.join(CHAIN)).unwrap();
    fs::write(
        at.join(CHAIN),
        chain.replacen("\"version\":4", "\"version\":3", 1),
    )
    .unwrap();
    refused("Start again in a new directory");
    fs::remove_file(at.join(CHAIN)).unwrap();
    refused("no chain.json");
}

#[test]
fn command_that_is_killed_leaves_no_incomplete_secret() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    for command in ["merkle new-identity --secret", "vote new-trustee --trustee"] {
        // With this limit, the first write to a file kills the program.
        let script = format!("ulimit -c 0; ulimit -f 0; exec \"$0\" {command} secret");
        let mut shell = Command::new("sh");
        shell.args(["-c", &script, env!("CARGO_BIN_EXE_zk-prove")]);
        let status = shell.current_dir(at).output().unwrap().status;
        assert!(status.signal().is_some(), "{status}");
        done(at, &format!("{command} secret"));
        fs::remove_file(at.join("secret")).unwrap();
    }
}

#[test]
#[ignore = "slow"]
fn failure_after_the_transaction_has_its_own_exit_code() {
    let place = TempDir::new().unwrap();
    let full = || fs::File::create("/dev/full").unwrap();
    let mut deposit = command_in(place.path(), "mixer deposit --note first");
    let output = deposit.stdout(full()).output().unwrap();
    let printed = String::from_utf8(output.stderr).unwrap();
    assert!(printed.contains("the transaction took effect"), "{printed}");
    assert_eq!(output.status.code(), Some(3));
    let mut deposit = command_in(place.path(), "mixer deposit --note second");
    let status = deposit.stdout(full()).stderr(full()).status().unwrap();
    assert_eq!(status.code(), Some(3), "the error cannot be printed");
}

#[test]
#[ignore = "slow"]
fn secrets_are_not_printed_to_a_file_that_others_can_read() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    let path = place.path().join("input.json");
    done(at, "mixer deposit --note note");
    for (mode, is_written) in [(0o644, false), (0o600, true)] {
        let file = fs::File::create(&path).unwrap();
        file.set_permissions(fs::Permissions::from_mode(mode))
            .unwrap();
        let mut input = command_in(at, &format!("mixer input --note note --to {ACCOUNT}"));
        let output = input.stdout(file).output().unwrap();
        assert_eq!(output.status.success(), is_written);
        assert_eq!(fs::read(&path).unwrap().is_empty(), !is_written);
    }
}

#[test]
#[ignore = "slow"]
fn login_works_after_changes_of_registration_clock_and_working_directory() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    write_private(&at.join("password"), "correct horse");
    let register = |user| {
        let options = "--no-key --user-password-file password";
        done(at, &format!("password register --user {user} {options}"));
        fs::read_to_string(at.join(CHAIN)).unwrap()
    };
    let without_ann = register("ben");
    let mut with_ann = json(&register("ann"));
    // The chain drops Ann's registration, she registers again, and then her first transaction wins.
    fs::write(at.join(CHAIN), without_ann).unwrap();
    register("ann");
    // An earlier command ran while the clock was an hour ahead.
    with_ann["timestamp"] = (with_ann["timestamp"].as_u64().unwrap() + 3600).into();
    fs::write(at.join(CHAIN), with_ann.to_string()).unwrap();
    let elsewhere = at.join("elsewhere");
    fs::create_dir(&elsewhere).unwrap();
    let login = "password login --user ann --user-password-file ../password --dir ../zk-profile";
    done(&elsewhere, login);
}

#[test]
#[ignore = "slow"]
fn links_are_not_followed_and_wallets_are_private() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    let directory = at.join("zk-profile");
    fs::create_dir(&directory).unwrap();
    fs::write(at.join("thesis"), "years of work").unwrap();
    for name in ["chain.json", "chain.json.new"] {
        symlink("../thesis", directory.join(name)).unwrap();
    }
    let address = "token address --wallet ann";
    assert!(ends_with(1, at, address).contains("links are not followed"));
    fs::remove_file(directory.join("chain.json")).unwrap();
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o777)).unwrap();
    assert!(ends_with(1, at, address).contains("a directory of your own"));
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).unwrap();
    done(at, address);
    assert_eq!(fs::read(at.join("thesis")).unwrap(), b"years of work");
    for name in ["chain.json", "deployments/token.json"] {
        assert_eq!(mode(&directory.join(name)), 0o600);
    }
    assert_eq!(mode(&directory), 0o700);
    let mut entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    let wallet = entries.find(|entry| entry.file_name().to_string_lossy().starts_with("wallet-"));
    assert_eq!(mode(&wallet.unwrap().path()), 0o700);
}

#[test]
#[ignore = "slow"]
fn shared_cache_is_not_used() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    let cache = at.join("shared/zk-prove/checked-keys");
    fs::create_dir_all(&cache).unwrap();
    fs::set_permissions(&cache, fs::Permissions::from_mode(0o777)).unwrap();
    // The key is already there, as after a ceremony.
    done(at, "setup mixer --out zk-profile/keys/mixer");
    let mut deposit = command_in(at, "mixer deposit --note note");
    let output = deposit.env("XDG_CACHE_HOME", at.join("shared")).output();
    assert!(output.unwrap().status.success());
    assert_eq!(fs::read_dir(cache).unwrap().count(), 0);
}

#[test]
fn account_with_a_wrong_checksum_is_refused() {
    let place = TempDir::new().unwrap();
    for command in ["mixer withdraw --note note", "token send --wallet ann 1"] {
        let command = format!("{command} --to 0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAee");
        assert!(ends_with(2, place.path(), &command).contains("EIP-55"));
    }
}

#[test]
fn secret_in_place_of_its_file_is_not_repeated() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    done(at, "merkle new-identity --secret ann");
    let secret = fs::read_to_string(at.join("ann")).unwrap();
    let printed = ends_with(2, at, &format!("merkle new-identity --secret={secret}"));
    assert!(printed.contains("contains a secret") && !printed.contains(&secret));
    let mut help = command_in(at, "merkle signal --help");
    let output = help.env("ZK_PROVE_SECRET", &secret).output().unwrap();
    assert_eq!((output.status.code(), output.stdout), (Some(2), Vec::new()));
}

#[test]
#[ignore = "slow"]
fn each_directory_has_contracts_with_their_own_addresses() {
    let place = TempDir::new().unwrap();
    let at = place.path();
    done(at, "mixer deposit --note note");
    let printed = ends_with(
        1,
        at,
        &format!("mixer withdraw --note note --to {ACCOUNT} --dir other"),
    );
    assert!(printed.contains("another chain or contract"), "{printed}");
}
