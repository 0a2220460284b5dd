//! Tests with Noir programs. Run them with `cargo test -p zk-prove --features noir noir`.

use super::*;

#[cfg(not(feature = "noir"))]
#[test]
fn build_without_noir_says_how_to_get_it() {
    let samples = Path::new("../lib/frontends/noir/samples");
    assert!(ends_with(1, samples, "inspect age.json").contains("cargo xtask install"));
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
    fn proof_is_valid_only_for_its_program_and_inputs() {
        let place = with_samples(&["transfer", "age"]);
        let at = place.path();
        assert!(done(at, "setup transfer.json").contains("insecure"));
        let prove = "prove transfer.json --input transfer.toml";
        assert!(done(at, prove).contains("return.left = 3997"));
        done(at, "verify transfer.json");
        done(at, "verify");
        let contract = done(at, "export solidity transfer.json");
        assert!(contract.starts_with("// WARNING") && contract.contains("uint256 returnedLeft"));

        // Another program under the same name.
        fs::create_dir(at.join("other")).unwrap();
        fs::copy(at.join("age.json"), at.join("other/transfer.json")).unwrap();
        ends_with(1, at, "verify other/transfer.json");
        ends_with(1, at, "export solidity other/transfer.json");

        let public = fs::read_to_string(at.join("proof/public.json")).unwrap();
        fs::write(at.join("proof/public.json"), public.replace("3997", "3998")).unwrap();
        assert!(ends_with(1, at, "verify transfer.json").contains("REFUSED"));

        fs::set_permissions(at.join("transfer.toml"), fs::Permissions::from_mode(0o644)).unwrap();
        assert!(ends_with(1, at, prove).contains("chmod 600"));
    }

    #[test]
    fn deployed_verifier_accepts_a_noir_proof() {
        for name in ["age", "lookup"] {
            let prove = format!(
                r#"install -m 600 "$SOURCES"/zk-projects/lib/frontends/noir/samples/{name}.* .
                zk-prove setup {name}.json
                zk-prove prove {name}.json --input {name}.toml"#
            );
            verifier::deploy_and_verify(&prove, "");
        }
    }

    #[test]
    fn program_with_an_oracle_needs_a_witness_file() {
        let place = with_samples(&["oracle"]);
        let at = place.path();
        done(at, "setup oracle.json");
        let prove = "prove oracle.json";
        assert!(
            ends_with(1, at, &format!("{prove} --input oracle.toml")).contains("nargo execute")
        );
        done(at, &format!("{prove} --input oracle.gz"));
        done(at, "demo oracle.json --input oracle.gz");
    }

    #[test]
    fn audit_proves_a_wrong_quotient() {
        let place = with_samples(&["divide_loose", "age"]);
        let at = place.path();
        let audit = "audit divide_loose.json --input divide_loose.toml";
        let text = ends_with(1, at, audit);
        assert!(
            text.contains("divide_loose.nr:8: `divide` can return 141, 13 instead of 142, 6"),
            "{text}"
        );
        let report = json(&ends_with(1, at, &format!("{audit} --json")));
        assert_eq!(report["second_answer"]["public_inputs"][2]["forged"], "141");
        assert!(ends_with(0, at, "setup divide_loose.json").contains("zk-prove audit"));
        assert!(done(at, "audit age.json --input age.toml").starts_with("deterministic"));
    }

    #[test]
    fn inspect_refuses_an_opcode_with_its_source_line() {
        let place = with_samples(&["ecdsa"]);
        assert!(
            ends_with(1, place.path(), "inspect ecdsa.json")
                .contains("ecdsa.nr:3: `ecdsa_secp256k1`")
        );
    }

    #[test]
    fn demo_costs_the_gas_that_inspect_estimates() {
        let place = with_samples(&["membership"]);
        let demo = json(&done(
            place.path(),
            "demo membership.json --input membership.toml --json",
        ));
        let description = json(&done(place.path(), "inspect membership.json --json"));
        let gas = [&demo["gas"], &description["estimated_gas"]].map(|gas| gas.as_u64().unwrap());
        assert!(gas[0].abs_diff(gas[1]) < 3000, "{gas:?}");
    }
}
