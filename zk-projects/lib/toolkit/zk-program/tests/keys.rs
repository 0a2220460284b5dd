//! Tests of the key files and input files of a statement.

#![allow(clippy::unwrap_used, reason = "every function here is part of a test")]

use std::fs;
use std::io::Write;
use std::path::Path;

use ark_bn254::{Fq2, Fr, G2Affine};
use ark_std::rand::{CryptoRng, RngCore, SeedableRng};
use gadgets::prelude::*;
use proof::circuit::{R1csCircuit, unpack, witness};
use proof::digest::Digest;
use proof::files::zkey::{self, KeyFile};
use proof::input;
use proof::key::{Coefficient, KeyError, MatrixName, Origin, ProvingKey, VerifyingKey};
use proof::prove::{Backend, Prover, prove_from_file};
use proof::setup;
use proof::statement::{InputError, PublicInput, Range, Statement};
use proof::verify::{Verifier, VerifierError, VerifyError};
use rand_chacha::ChaCha20Rng;
use serde::{Deserialize, Serialize};
use zk_program::{
    CheckedKeyCache, Circuit, InvalidFile, KeyDirectory, KeyDirectoryError, Manifest, MappedFile,
    StatementProgram,
};

fn seeded(seed: u64) -> ChaCha20Rng {
    ChaCha20Rng::seed_from_u64(seed)
}

/// Returns a point of the curve of G2 that is not in the subgroup.
fn outside_of_subgroup() -> G2Affine {
    (0_u64..)
        .filter_map(|x| G2Affine::get_point_from_x_unchecked(Fq2::from(x), false))
        .find(|point| !point.is_in_correct_subgroup_assuming_on_curve())
        .unwrap()
}

/// Returns the verification key of another circuit, with one public input.
fn multiplier_key() -> VerifyingKey {
    let bytes = fs::read("../../../proof/tests/golden/multiplier/final.zkey").unwrap();
    zkey::read(&bytes).unwrap().verifying
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Public {
    #[serde(with = "proof::field_text")]
    product: Fr,
    #[serde(with = "proof::field_text")]
    small: Fr,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Private {
    #[serde(with = "proof::field_text")]
    factors: [Fr; 2],
}

/// The statement `factors[0] * factors[1] * TIMES = product`. No constraint uses `small`; the
/// statement declares that it is below 2^8.
struct Factors<const TIMES: u64>;

impl<const TIMES: u64> Statement for Factors<TIMES> {
    const NAME: &'static str = "factors";
    const PUBLIC_INPUTS: &'static [PublicInput] = &[
        PublicInput::field_element("product", "the test"),
        PublicInput {
            name: "small",
            range: Range::Bits(8),
            chosen_by: "the test",
        },
    ];
    type Public = Public;
    type Private = Private;

    fn public_inputs(public: &Public) -> Vec<Fr> {
        vec![public.product, public.small]
    }

    fn check(public: &Public, private: &Private) -> Result<(), InputError> {
        if private.factors[0] * private.factors[1] * Fr::from(TIMES) == public.product {
            return Ok(());
        }
        let problem = "not the product of the factors";
        Err(InputError::new("public.product", problem))
    }

    fn example<R: RngCore + CryptoRng>(_: &mut R) -> (Public, Private) {
        let factors = [3, 5].map(Fr::from);
        (
            Public {
                product: Fr::from(15 * TIMES),
                small: Fr::from(255),
            },
            Private { factors },
        )
    }
}

impl<const TIMES: u64> R1csCircuit for Factors<TIMES> {
    fn synthesize(
        cs: &ConstraintSystemRef<Fr>,
        public: &[FpVar<Fr>],
        private: &Private,
    ) -> Result<(), SynthesisError> {
        let [product, _small] = unpack(public);
        let left = private_input(cs, "factors", || Ok(private.factors[0]))?;
        let right = private_input(cs, "factors", || Ok(private.factors[1]))?;
        (left * Fr::from(TIMES)).mul_equals(&right, product)
    }
}

type Ours = Factors<1>;

fn circuit<S: R1csCircuit>() -> Circuit {
    Circuit::from_statement::<S>().unwrap()
}

/// Creates a key from a seed, and writes it.
fn write(folder: &KeyDirectory, seed: u64) -> Result<Manifest, KeyDirectoryError> {
    let key = setup::insecure_setup(&circuit::<Ours>().r1cs, &mut seeded(seed)).unwrap();
    folder.write(&circuit::<Ours>(), &key, Origin::Insecure)
}

fn directory_with_keys(path: &Path) -> KeyDirectory {
    let folder = KeyDirectory::new(path.join("keys"));
    write(&folder, 2).unwrap();
    folder
}

/// Loads the proving key of a statement, without a cache. Checks that a proof from the file has the
/// same result.
fn load<S: R1csCircuit>(folder: &KeyDirectory) -> Result<(Prover, Manifest), KeyDirectoryError> {
    let program = StatementProgram::<S>::new().unwrap();
    let cache = CheckedKeyCache::disabled();
    let (public, private) = S::example(&mut seeded(1));
    let text = input::write::<S>(&public, &private, true);
    let loaded = folder.load_prover(Some(&circuit::<S>()), &cache);
    for backend in [Backend::Keyproof, Backend::Arkworks] {
        let proved = folder.prove(&program, text.as_bytes(), backend, &cache);
        assert_eq!(
            proved.err().map(|error| error.to_string()),
            loaded.as_ref().err().map(ToString::to_string)
        );
    }
    loaded
}

/// Changes the proving key in a directory, and writes the new digest to the manifest.
fn change_key(folder: &KeyDirectory, change: impl FnOnce(&mut ProvingKey)) {
    let path = folder.zkey_path(Ours::NAME);
    let before = fs::read(&path).unwrap();
    let mut after = Vec::new();
    let mut key = zkey::read(&before).unwrap();
    change(&mut key);
    zkey::write(&key, &mut after).unwrap();
    fs::write(&path, &after).unwrap();
    let [before, after] = [before, after].map(|bytes| Digest::of(&bytes).to_string());
    let manifest = fs::read_to_string(folder.manifest_path()).unwrap();
    fs::write(folder.manifest_path(), manifest.replace(&before, &after)).unwrap();
}

/// Expects the error [`KeyDirectoryError::Differs`], and returns the name of the value that
/// differs.
fn difference<T: std::fmt::Debug>(result: Result<T, KeyDirectoryError>) -> &'static str {
    match result.unwrap_err() {
        KeyDirectoryError::Differs { what, .. } => what,
        other => panic!("{other}"),
    }
}

/// Returns the reason why a key was refused.
fn refused_key<T: std::fmt::Debug>(result: Result<T, KeyDirectoryError>) -> KeyError {
    match result.unwrap_err() {
        KeyDirectoryError::Invalid {
            source: InvalidFile::Key(error),
            ..
        } => error,
        other => panic!("{other}"),
    }
}

#[test]
fn loaded_keys_accept_a_proof_only_with_inputs_in_range() {
    let place = tempfile::tempdir().unwrap();
    let folder = directory_with_keys(place.path());
    let (prover, manifest) = load::<Ours>(&folder).unwrap();
    assert_eq!(manifest.origin, Origin::Insecure);
    assert_eq!(manifest.contributions, 1);
    let (verifier, _) = folder.load_verifier(None).unwrap();
    let (mut public, private) = Ours::example(&mut seeded(1));
    let verdict = |public: &Public| {
        let wires = witness::<Ours>(public, &private).unwrap();
        let proof = prover.prove(&wires, &mut seeded(3)).unwrap();
        verifier.verify(&Ours::public_inputs(public), &proof)
    };
    assert_eq!(verdict(&public), Ok(()));
    public.small = Fr::from(256);
    let name = "small".to_owned();
    let bits = 8;
    assert_eq!(
        verdict(&public),
        Err(VerifyError::OutOfRange { name, bits })
    );
}

/// The text must not change, because new versions must read existing manifests.
#[test]
fn format_of_the_key_manifest_does_not_change() {
    let place = tempfile::tempdir().unwrap();
    let text = fs::read_to_string(directory_with_keys(place.path()).manifest_path()).unwrap();
    assert_eq!(
        text,
        r#"{
  "format": 1,
  "statement": "factors",
  "origin": "demo",
  "contributions": 1,
  "public_inputs": [
    {
      "name": "product",
      "range": "field"
    },
    {
      "name": "small",
      "range": {
        "bits": 8
      }
    }
  ],
  "circuit": "8f789967994c84d750ac755010acbd0215a97fe3365866ad76da6e201c0b4414",
  "zkey": "f4ac27143dbce6d159aa96dc507524df83ad079c400e3589952100cb66bc881c",
  "verification_key": "8816c31a9756e364e354ea8094dd409dbcfd98a2c8689baa00c9703cbf03595b"
}
"#
    );
}

/// No constraint uses the input, but the setup adds a row for it. Otherwise a proof would be valid
/// for any value of the input (bug class Z11 in `docs/internals/bug-classes.md`).
#[test]
fn unused_public_input_of_a_proof_cannot_be_changed() {
    let key = setup::insecure_setup(&circuit::<Ours>().r1cs, &mut seeded(2)).unwrap();
    let prover = Prover::new(key).unwrap();
    let (public, private) = Ours::example(&mut seeded(1));
    let wires = witness::<Ours>(&public, &private).unwrap();
    let proof = prover.prove(&wires, &mut seeded(3)).unwrap();
    for index in 0..2 {
        let mut inputs = Ours::public_inputs(&public);
        inputs[index] -= Fr::from(1);
        let verdict = prover.verifier().verify(&inputs, &proof);
        assert_eq!(verdict, Err(VerifyError::Rejected), "input {index}");
    }
}

#[test]
fn key_with_another_number_of_public_inputs_is_refused() {
    let error = Verifier::from_statement::<Ours>(multiplier_key()).unwrap_err();
    let expected = VerifierError::Inputs {
        statement: "factors",
        found: 1,
        expected: 2,
    };
    assert_eq!(error, expected);
}

#[test]
fn keys_are_never_overwritten() {
    let place = tempfile::tempdir().unwrap();
    let folder = directory_with_keys(place.path());
    let before = fs::read(folder.zkey_path(Ours::NAME)).unwrap();
    let again = write(&folder, 4);
    assert!(
        matches!(again, Err(KeyDirectoryError::Exists(_))),
        "{again:?}"
    );
    assert_eq!(fs::read(folder.zkey_path(Ours::NAME)).unwrap(), before);
}

#[test]
fn key_of_an_earlier_version_of_the_circuit_is_refused() {
    let place = tempfile::tempdir().unwrap();
    let folder = directory_with_keys(place.path());
    let changed = circuit::<Factors<2>>();
    assert_eq!(difference(load::<Factors<2>>(&folder)), "circuit");
    let verifying = folder.load_verifier(Some(&changed));
    assert_eq!(difference(verifying), "circuit");
    // The manifest has a false digest of the circuit, but the matrices A and B in the key show the
    // difference.
    let manifest = fs::read_to_string(folder.manifest_path()).unwrap();
    let lying = manifest.replace(
        &circuit::<Ours>().r1cs.digest().to_string(),
        &changed.r1cs.digest().to_string(),
    );
    assert_ne!(lying, manifest);
    fs::write(folder.manifest_path(), lying).unwrap();
    assert_eq!(difference(load::<Factors<2>>(&folder)), "constraints");
}

#[test]
fn key_files_must_match_their_manifest() {
    let place = tempfile::tempdir().unwrap();
    let folder = directory_with_keys(place.path());
    let manifest = fs::read_to_string(folder.manifest_path()).unwrap();
    for (from, to, what) in [
        ("\"format\": 1", "\"format\": 2", "format"),
        ("\"factors\"", "\"mixer\"", "statement"),
        ("\"bits\": 8", "\"bits\": 9", "public inputs"),
        (
            "\"contributions\": 1",
            "\"contributions\": 2",
            "contributions",
        ),
    ] {
        let other = manifest.replace(from, to);
        assert_ne!(other, manifest, "{from}");
        fs::write(folder.manifest_path(), other).unwrap();
        assert_eq!(difference(load::<Ours>(&folder)), what);
    }
    fs::write(folder.manifest_path(), &manifest).unwrap();

    // Replace the key files by those of another key, but keep the manifest.
    let other = KeyDirectory::new(place.path().join("other"));
    write(&other, 4).unwrap();
    fs::copy(other.zkey_path(Ours::NAME), folder.zkey_path(Ours::NAME)).unwrap();
    let verification_key = folder.verification_key_path();
    fs::copy(other.verification_key_path(), verification_key).unwrap();
    assert_eq!(difference(load::<Ours>(&folder)), "digest of the file");
    let verifying = folder.load_verifier(Some(&circuit::<Ours>()));
    assert_eq!(difference(verifying), "digest of the file");
}

#[test]
fn subgroup_check_runs_only_once_for_the_same_points() {
    let place = tempfile::tempdir().unwrap();
    let folder = directory_with_keys(place.path());
    let cache = place.path().join("cache/checked");
    let remembered = CheckedKeyCache::in_directory(cache.clone());
    let entry = || {
        let bytes = fs::read(folder.zkey_path(Ours::NAME)).unwrap();
        cache.join(KeyFile::parse(&bytes).unwrap().checks_digest().to_string())
    };
    let cached = || folder.load_prover(Some(&circuit::<Ours>()), &remembered);
    cached().unwrap();
    assert!(entry().exists());

    change_key(&folder, |key| key.b_g2[3] = outside_of_subgroup());
    assert!(matches!(
        refused_key(load::<Ours>(&folder)),
        KeyError::Point { .. }
    ));
    assert!(matches!(refused_key(cached()), KeyError::Point { .. }));
    assert!(!entry().exists(), "the key was refused");
    // A key in the cache is not checked again, so that the invalid point is not detected.
    fs::write(entry(), "").unwrap();
    assert!(cached().is_ok());
}

#[test]
fn key_that_changes_after_its_first_reading_is_refused() {
    let place = tempfile::tempdir().unwrap();
    let folder = directory_with_keys(place.path());
    let cache = place.path().join("cache");
    let path = folder.zkey_path(Ours::NAME);
    let good = fs::read(&path).unwrap();
    change_key(&folder, |key| key.b_g2[0] = outside_of_subgroup());
    let bad = fs::read(&path).unwrap();
    let file = MappedFile::open(&path).unwrap();
    let overwrite = |bytes| {
        let mut file = fs::File::options().write(true).open(&path).unwrap();
        file.write_all(bytes).unwrap();
    };
    let assert_changed = |error: String| assert!(error.contains("has changed"), "{error}");

    // The cache must not get the digest of other points than those that were checked.
    let key = KeyFile::parse(&file).unwrap();
    let entry = cache.join(key.checks_digest().to_string());
    overwrite(&good);
    let checked = CheckedKeyCache::in_directory(cache).check(&key);
    assert_changed(checked.unwrap_err().to_string());
    assert!(!entry.exists());

    // The prover must not use other points than those that were checked.
    let key = KeyFile::parse(&file).unwrap();
    key.check_subgroup().unwrap();
    overwrite(&bad);
    let (public, private) = Ours::example(&mut seeded(1));
    let wires = witness::<Ours>(&public, &private).unwrap();
    assert_changed(
        prove_from_file(&key, &wires, &mut seeded(3))
            .unwrap_err()
            .to_string(),
    );
    assert_changed(key.load().unwrap_err().to_string());
}

#[test]
fn key_must_have_the_matrices_of_the_circuit_in_any_order() {
    let changed = |change: fn(&mut Vec<Coefficient>)| {
        let place = tempfile::tempdir().unwrap();
        let folder = directory_with_keys(place.path());
        change_key(&folder, |key| change(&mut key.coefficients));
        load::<Ours>(&folder)
    };
    // The first two coefficients are those of the only constraint, in A and in B.
    changed(|terms| terms.swap(0, 1)).unwrap();
    let others: [fn(&mut Vec<Coefficient>); 5] = [
        |terms| terms[0].value += Fr::from(1),
        |terms| terms[1].wire -= 1,
        |terms| terms[1].matrix = MatrixName::A,
        |terms| terms.insert(0, terms[1]),
        |terms| _ = terms.remove(0),
    ];
    for change in others {
        assert_eq!(difference(changed(change)), "constraints");
    }
}

#[test]
fn unsafe_key_is_refused_although_it_matches_its_manifest() {
    let place = tempfile::tempdir().unwrap();
    let folder = directory_with_keys(place.path());
    change_key(&folder, |key| {
        key.verifying.gamma_g2 = key.verifying.delta_g2;
    });
    assert_eq!(
        refused_key(load::<Ours>(&folder)),
        KeyError::GammaEqualsDelta
    );
}

#[test]
fn key_that_allows_forged_proofs_is_not_written() {
    let place = tempfile::tempdir().unwrap();
    let folder = KeyDirectory::new(place.path().join("keys"));
    let mut key = setup::insecure_setup(&circuit::<Ours>().r1cs, &mut seeded(2)).unwrap();
    key.ceremony.contributions.clear();
    let refused = folder.write(&circuit::<Ours>(), &key, Origin::Insecure);
    assert_eq!(refused_key(refused), KeyError::NoContribution);
    assert!(!folder.zkey_path(Ours::NAME).exists());
}

#[test]
fn program_is_proved_from_its_input_document() {
    let place = tempfile::tempdir().unwrap();
    let folder = directory_with_keys(place.path());
    let program = StatementProgram::<Ours>::new().unwrap();
    let (public, private) = Ours::example(&mut seeded(1));
    let text = input::write::<Ours>(&public, &private, true);
    let proved = folder
        .prove(
            &program,
            text.as_bytes(),
            Backend::Keyproof,
            &CheckedKeyCache::disabled(),
        )
        .unwrap();
    assert_eq!(proved.public, Ours::public_inputs(&public));
    let (verifier, _) = folder.load_verifier(None).unwrap();
    assert_eq!(verifier.verify(&proved.public, &proved.proof), Ok(()));
}

#[test]
fn key_is_loaded_without_its_circuit() {
    let place = tempfile::tempdir().unwrap();
    let folder = KeyDirectory::new(place.path());
    let circuit = Circuit::new("../my.circuit", circuit::<Ours>().r1cs);
    let manifest = folder.create_insecure(&circuit).unwrap();
    assert!(place.path().join(".._my.circuit.zkey").exists());
    let (_, loaded) = folder
        .load_prover(None, &CheckedKeyCache::disabled())
        .unwrap();
    assert_eq!(loaded, manifest);
}

fn input_error(text: &str) -> (String, String) {
    let InputError { field, problem } = input::read::<Ours>(text.as_bytes()).unwrap_err();
    (field, problem)
}

#[test]
fn written_proof_inputs_are_read_back() {
    let (public, private) = Ours::example(&mut seeded(1));
    let text = input::write::<Ours>(&public, &private, true);
    let again = input::read::<Ours>(text.as_bytes()).unwrap();
    assert!(again.test_only);
    assert_eq!(
        Ours::public_inputs(&again.public),
        Ours::public_inputs(&public)
    );
    assert_eq!(again.private.factors, private.factors);
    assert!(!format!("{again:?}").contains("factors: ["), "{again:?}");
}

#[test]
fn input_errors_contain_the_field_name_but_never_the_value() {
    let (public, private) = Ours::example(&mut seeded(1));
    let text = input::write::<Ours>(&public, &private, false);
    let with = |from: &str, to: &str| {
        let changed = text.replace(from, to);
        assert_ne!(changed, *text, "{from}");
        input_error(&changed)
    };
    assert_eq!(with("\"factors\",", "\"mixer\",").0, "statement");
    let (field, problem) = with("\"15\"", "\"16\"");
    assert_eq!(field, "public.product");
    assert_eq!(problem, "not the product of the factors");
    for (from, to) in [
        ("\"3\"", "\"hunter2\""),
        ("\"3\"", "\"-1357\""),
        ("\"3\"", "13579"),
        ("\"3\"", "[\"13579\"]"),
        ("\"3\"", "{\"13579\": 1}"),
    ] {
        let (field, problem) = with(from, to);
        assert_eq!(field, "private.factors[0]", "{to}");
        assert!(
            !problem.contains("hunter2") && !problem.contains("1357"),
            "{problem}"
        );
    }
    let (field, problem) = with("\"factors\": [", "\"factors\": \"hunter2\", \"more\": [");
    assert_eq!(field, "private.factors");
    assert!(!problem.contains("hunter2"), "{problem}");
    let (field, problem) = with("\"small\"", "\"tall\"");
    assert_eq!(field, "public.tall");
    assert!(
        problem.contains("expected `product` or `small`"),
        "{problem}"
    );
    let (_, problem) = with("\"test_only\": false", "\"test_only\": \"hunter2\"");
    assert!(!problem.contains("hunter2"), "{problem}");
}

#[test]
fn cache_covers_no_changed_key_and_no_other_circuit() {
    let place = tempfile::tempdir().unwrap();
    let cache = CheckedKeyCache::in_directory(place.path().join("cache"));
    let changes: [fn(&mut ProvingKey); 8] = [
        |key| key.verifying.alpha_g1 = Default::default(),
        |key| key.beta_g1 = key.delta_g1,
        |key| key.verifying.beta_g2 = key.verifying.delta_g2,
        |key| key.verifying.gamma_g2 = key.verifying.delta_g2,
        |key| key.delta_g1 = key.beta_g1,
        |key| key.verifying.delta_g2 = key.verifying.beta_g2,
        |key| key.verifying.ic[1] = Default::default(),
        |key| key.ceremony.contributions.clear(),
    ];
    let folder = directory_with_keys(place.path());
    let path = folder.zkey_path(Ours::NAME);
    let good = fs::read(&path).unwrap();
    let ours = circuit::<Ours>();
    folder.load_prover(Some(&ours), &cache).unwrap();

    for (index, change) in changes.into_iter().enumerate() {
        let mut key = zkey::read(&good).unwrap();
        change(&mut key);
        let mut bytes = Vec::new();
        zkey::write(&key, &mut bytes).unwrap();
        let checked = cache.check(&KeyFile::parse(&bytes).unwrap());
        assert!(checked.is_err(), "change {index}");
    }

    let mut other = ours.clone();
    std::mem::swap(&mut other.r1cs.a, &mut other.r1cs.b);
    assert!(folder.load_prover(Some(&other), &cache).is_err());

    change_key(&folder, |key| key.coefficients[0].value += Fr::from(1));
    assert!(folder.load_prover(Some(&ours), &cache).is_err());
}
