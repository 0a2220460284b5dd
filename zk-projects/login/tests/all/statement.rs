//! Tests of the inputs that the statement accepts or refuses.

use ark_bn254::Fr;
use ark_ff::Field;
use gadgets::merkle::Path;
use gadgets::poseidon::hash;
use login::Credential;
use login::region::MAX_REGIONS;
use login::statement::leaf_of;
use proof::circuit::{constraints, witness};
use testkit::{self as suite, Input};

testkit::statement_tests! {
    Credential,
    constraints: 4_082,
    digest: "fb3d4cd234037c483126ea05878322f5b175299898bc3fb9c022bf90b8100a90",
    computed: ["root"]
}

/// Returns an example whose credential has these attributes.
fn credential(birth: u16, region: u8) -> Input<Credential> {
    let (mut public, mut private) = suite::sample::<Credential>(0);
    (private.birth, private.region) = (birth, region);
    let path = Path {
        position: private.position,
        siblings: private.path.clone(),
    };
    public.root = path.root(leaf_of(
        hash(&[private.secret]),
        birth,
        region,
        private.blinding,
    ));
    (public, private)
}

#[test]
fn every_changed_private_input_is_refused() {
    suite::changed_private_inputs_are_refused::<Credential>(0, &[]);
}

#[test]
fn birth_must_not_be_after_the_limit() {
    for (birth, limit, is_allowed) in [
        (500, 501, true),
        (500, 500, true),
        (500, 499, false),
        (0, 65_535, true),
        (65_535, 0, false),
    ] {
        let (mut public, private) = credential(birth, 7);
        public.born_until = Fr::from(limit);
        assert_eq!(
            suite::is_accepted::<Credential>(&(public, private)),
            is_allowed,
            "{birth}, {limit}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn each_region_is_allowed_by_its_own_bit_only() {
    let (public, private) = credential(500, 0);
    let circuit = constraints::<Credential>(&public, &private).unwrap();
    let bit = |index: usize| Fr::from(2).pow([index as u64]);
    let all = bit(MAX_REGIONS) - Fr::ONE;
    for region in 0..=u8::MAX {
        let (mut public, private) = credential(500, region);
        let mut accepts = |regions| {
            public.regions = regions;
            circuit
                .first_unsatisfied(&witness::<Credential>(&public, &private).unwrap())
                .is_none()
        };
        match usize::from(region) {
            known @ ..MAX_REGIONS => assert!(
                accepts(bit(known)) && !accepts(all - bit(known)),
                "{region}"
            ),
            _ => assert!(!accepts(all), "{region}"),
        }
    }
}
