//! Tests of `zk-prove noir`. Run them with `cargo test -p zk-prove --features noir --test cli
//! noir`.

use super::*;

#[cfg(not(feature = "noir"))]
#[test]
fn build_without_noir_says_how_to_get_it() {
    let place = TempDir::new().unwrap();
    assert!(ends_with(1, place.path(), "noir demo").contains("--features noir"));
}

#[cfg(feature = "noir")]
mod with_noir {
    use super::*;

    /// Returns a directory with the artifact and the inputs of some samples.
    fn with_samples(names: &[&str]) -> TempDir {
        let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../lib/frontends/noir/samples");
        let place = TempDir::new().unwrap();
        for file in names
            .iter()
            .flat_map(|name| ["json", "toml", "gz"].map(|ending| format!("{name}.{ending}")))
        {
            let copy = place.path().join(&file);
            if fs::copy(samples.join(&file), &copy).is_ok() {
                fs::set_permissions(copy, fs::Permissions::from_mode(0o600)).unwrap();
            }
        }
        place
    }

    #[test]
    fn membership_passes_the_stages_of_its_lesson() {
        let place = with_samples(&["membership"]);
        let program = place.path().join("membership.json");
        lesson::run::assert_passes("membership", &[program.to_str().unwrap()]);
    }

    const FILES: &str = "--keys keys --proof proof/proof.json --public proof/public.json";

    #[test]
    fn proof_is_valid_only_for_its_program_and_inputs() {
        let place = with_samples(&["transfer", "age"]);
        let at = place.path();
        assert!(done(at, "noir setup transfer.json --out keys").contains("insecure"));
        let prove = "noir prove transfer.json --keys keys --input transfer.toml --out proof";
        assert!(done(at, prove).contains("return.left = 3997"));
        done(at, &format!("noir verify transfer.json {FILES}"));
        done(at, &format!("verify {FILES}"));
        let contract = done(at, "noir export transfer.json --keys keys");
        assert!(contract.starts_with("// WARNING") && contract.contains("uint256 returnedLeft"));

        // Another program under the same name.
        fs::create_dir(at.join("other")).unwrap();
        fs::copy(at.join("age.json"), at.join("other/transfer.json")).unwrap();
        ends_with(1, at, &format!("noir verify other/transfer.json {FILES}"));
        ends_with(1, at, "noir export other/transfer.json --keys keys");

        let public = fs::read_to_string(at.join("proof/public.json")).unwrap();
        fs::write(at.join("proof/public.json"), public.replace("3997", "3998")).unwrap();
        assert!(
            ends_with(1, at, &format!("noir verify transfer.json {FILES}")).contains("REFUSED")
        );

        fs::set_permissions(at.join("transfer.toml"), fs::Permissions::from_mode(0o644)).unwrap();
        assert!(ends_with(1, at, prove).contains("chmod 600"));
    }

    #[test]
    fn program_with_an_oracle_needs_a_witness_file() {
        let place = with_samples(&["oracle"]);
        let at = place.path();
        done(at, "noir setup oracle.json --out keys");
        let prove = "noir prove oracle.json --keys keys --out proof";
        assert!(ends_with(1, at, &format!("{prove} --input oracle.toml")).contains("--witness"));
        done(at, &format!("{prove} --witness oracle.gz"));
    }

    #[test]
    fn contract_renames_parameters_that_solidity_reserves() {
        let place = with_samples(&["age"]);
        let at = place.path();
        let artifact = fs::read_to_string(at.join("age.json")).unwrap();
        fs::write(
            at.join("age.json"),
            artifact.replace("\"today\"", "\"address\""),
        )
        .unwrap();
        done(at, "noir setup age.json --out keys");
        assert!(done(at, "noir export age.json --keys keys").contains("uint256 input0Address"));
    }

    #[test]
    fn key_of_a_ceremony_is_accepted() {
        let place = with_samples(&["folded"]);
        let commands = [
            "noir r1cs folded.json folded.r1cs",
            "ptau new 4 new.ptau",
            "ptau contribute new.ptau first.ptau",
            "ptau prepare first.ptau prepared.ptau",
            "zkey new folded.r1cs prepared.ptau new.zkey",
            "zkey contribute new.zkey final.zkey",
            "noir setup folded.json --zkey final.zkey --ptau prepared.ptau --out keys",
        ];
        for command in commands {
            done(place.path(), command);
        }
        let proved = done(
            place.path(),
            "noir prove folded.json --keys keys --input folded.toml --out proof",
        );
        assert!(!proved.contains("insecure"));
    }

    #[test]
    fn audit_proves_a_wrong_quotient() {
        let place = with_samples(&["divide_loose", "age"]);
        let at = place.path();
        let audit = "noir audit divide_loose.json --input divide_loose.toml";
        let text = ends_with(1, at, audit);
        assert!(
            text.contains("divide_loose.nr:8: `divide` can return 141, 13 instead of 142, 6"),
            "{text}"
        );
        let report = json(&ends_with(1, at, &format!("{audit} --json")));
        assert_eq!(report["second_answer"]["public_inputs"][2]["forged"], "141");
        assert!(ends_with(0, at, "noir setup divide_loose.json --out keys").contains("noir audit"));
        assert!(done(at, "noir audit age.json --input age.toml").starts_with("determined"));
    }

    #[test]
    fn describe_refuses_an_opcode_with_its_source_line() {
        let place = with_samples(&["ecdsa"]);
        assert!(
            ends_with(1, place.path(), "noir describe ecdsa.json")
                .contains("ecdsa.nr:3: `ecdsa_secp256k1`")
        );
    }

    #[test]
    fn demo_costs_the_gas_that_describe_estimates() {
        let place = with_samples(&["membership"]);
        let demo = json(&done(place.path(), "noir demo --json"));
        assert_eq!(demo["changed_inputs_refused"], true);
        let description = json(&done(place.path(), "noir describe membership.json --json"));
        let gas = [&demo["verification_gas"], &description["estimated_gas"]]
            .map(|gas| gas.as_u64().unwrap());
        assert!(gas[0].abs_diff(gas[1]) < 3000, "{gas:?}");
    }
}
