//! Ceremonies of powers of tau: every change of a file is detected.

use ark_ec::{AffineRepr, CurveGroup};
use ark_ff::Field;
use curves::encoding::Point;
use curves::fft::root_of_unity;
use ptau::List;
use ptau::binary::{Sections, Writer};
use ptau::ceremony::{CeremonyError, Quiet};
use ptau::powers::{self, InvalidPowers, PowersProblem, Secret};
use ptau::source::Source;

use super::E;
use super::common::{
    Fr, G1Affine, G2Affine, Powers, Ptau, double, file_of, g1_has_cofactor, leave_subgroup,
    outside_of_subgroup, prepared, seeded, verify_file,
};
use super::golden::golden;

type PowersContribution = ptau::PowersContribution<E>;

const G1: usize = G1Affine::BYTES;
const G2: usize = G2Affine::BYTES;
/// The offset of the power in the header's section: it follows the length of q, and q.
const POWER_OFFSET: usize = 4 + G1 / 2;

/// Size of all Lagrange points in a file of size 2^2: 15 for tau in G1, and 7 each for tau in G2,
/// alpha and beta.
const LAGRANGE_BYTES: usize = 15 * G1 + 7 * (G2 + G1 + G1);
const SECTION_HEADER_BYTES: usize = 12;

/// Returns powers with contributions of two persons and then a beacon.
fn three_contributions() -> Powers {
    let mut powers = powers::new::<E>(2).unwrap();
    powers::contribute(&mut powers, Some("one"), &mut seeded(1), &Quiet).unwrap();
    powers::contribute(&mut powers, None, &mut seeded(2), &Quiet).unwrap();
    powers::beacon(&mut powers, None, &[7], 10, &Quiet).unwrap();
    powers
}

/// Changes a copy of `powers`, and returns the error with which `verify` refuses the changed
/// powers.
fn error_after(powers: &Powers, change: impl FnOnce(&mut Powers)) -> InvalidPowers {
    let mut other = powers.clone();
    change(&mut other);
    assert_ne!(other, *powers);
    verify_file(&file_of(&other)).unwrap_err()
}

#[test]
fn powers_of_tau_with_three_contributions_are_accepted() {
    assert_eq!(verify_file(&file_of(&three_contributions())), Ok(()));
}

#[test]
fn powers_of_tau_with_any_changed_point_are_refused() {
    let powers = three_contributions();
    type ListOf = fn(&mut Powers) -> &mut Vec<G1Affine>;
    let lists: [ListOf; 3] = [
        |powers| &mut powers.tau_g1,
        |powers| &mut powers.alpha_tau_g1,
        |powers| &mut powers.beta_tau_g1,
    ];

    for list in lists {
        for index in 0..list(&mut powers.clone()).len() {
            let error = error_after(&powers, |powers| double(&mut list(powers)[index]));
            assert_eq!(error, InvalidPowers::Response, "{index}");
        }
    }

    for index in 0..powers.tau_g2.len() {
        let error = error_after(&powers, |powers| double(&mut powers.tau_g2[index]));
        assert_eq!(error, InvalidPowers::Response, "{index}");
    }
    let error = error_after(&powers, |powers| double(&mut powers.beta_g2));
    assert_eq!(error, InvalidPowers::Response);
}

/// Verification skips the hashes of a truncated file, so a false claim of truncation must be
/// detected.
#[test]
fn powers_file_with_a_false_original_size_is_refused() {
    let powers = three_contributions();
    let claimed = error_after(&powers, |powers| powers.ceremony_power += 1);
    let problem = PowersProblem::Proof(Secret::Tau);
    assert_eq!(claimed, InvalidPowers::Contribution { number: 1, problem });
}

#[test]
fn any_changed_lagrange_point_is_refused() {
    let file = golden("prepared.ptau");
    assert_eq!(verify_file(&file), Ok(()));

    // The file ends with the four lists of Lagrange points, each after the twelve bytes of its
    // section's header.
    let mut at = file.len() - LAGRANGE_BYTES - 4 * SECTION_HEADER_BYTES;
    for list in List::ALL {
        at += SECTION_HEADER_BYTES;
        // Replace the Lagrange point by the first point of the list of powers, which is a valid
        // point.
        let other = match list {
            List::TauG2 => montgomery_bytes(G2Affine::generator()),
            _ => montgomery_bytes(G1Affine::generator()),
        };
        let bytes = other.len();
        for _ in 0..list.lagrange(2) {
            let mut changed = file.clone();
            let place = &mut changed[at..at + bytes];
            let was_other = place == other;
            place.copy_from_slice(&other);
            let expected = Err(InvalidPowers::Lagrange { list });
            assert!(
                was_other || verify_file(&changed) == expected,
                "{list:?} at {at}"
            );
            at += bytes;
        }
    }
    assert_eq!(at, file.len());
}

/// The test adds `w^i R` to Lagrange point i, for some point R. This changes only the highest
/// coefficient, for which the file has no power of tau. Accepting the change would let the person
/// who prepared the file change the public inputs of proofs.
#[test]
fn lagrange_points_with_a_changed_top_coefficient_are_refused() {
    let file = golden("prepared.ptau");
    let root = root_of_unity::<Fr>(8);
    let other = G1Affine::generator() * Fr::from(7);

    // In the first list, the domain of size 8 follows the 1 + 2 + 4 points of smaller domains.
    let largest = file.len() - LAGRANGE_BYTES - 3 * SECTION_HEADER_BYTES + 7 * G1;
    let mut changed = file.clone();
    for (index, place) in changed[largest..largest + 8 * G1]
        .chunks_mut(G1)
        .enumerate()
    {
        let point = G1Affine::read_montgomery(place).unwrap();
        let moved = (point + other * root.pow([index as u64])).into_affine();
        place.copy_from_slice(&montgomery_bytes(moved));
    }

    let list = List::TauG1;
    assert_eq!(verify_file(&changed), Err(InvalidPowers::Lagrange { list }));
}

/// In a truncated file, the Lagrange points of the largest domain were computed with the true last
/// power of tau. In other files, snarkjs used the identity instead of this power.
#[test]
fn powers_file_truncated_from_a_larger_file_is_accepted() {
    let mut large = powers::new::<E>(3).unwrap();
    powers::contribute(&mut large, None, &mut seeded(3), &Quiet).unwrap();
    let prepared = prepared(&file_of(&large));
    let sections = Sections::parse("ptau", 1, &prepared).unwrap();
    let content = |number, bytes: Option<usize>| {
        let mut cursor = sections.section(number).unwrap();
        let bytes = bytes.unwrap_or(cursor.left());
        cursor.take(bytes).unwrap().to_vec()
    };

    // Write a file of size 2^2. Shorten the powers (sections 2 to 5) and the Lagrange points (12 to
    // 15). Copy beta in G2 and the contributions (6 and 7).
    let mut cut = Writer::new(Vec::new(), "ptau", 1, 11).unwrap();
    let mut header = content(1, None);
    header[POWER_OFFSET] = 2;
    cut.section(1, &header).unwrap();
    for (number, points, bytes) in [(2, 7, G1), (3, 4, G2), (4, 4, G1), (5, 4, G1)] {
        let section = content(number, Some(points * bytes));
        cut.section(number, &section).unwrap();
    }
    for number in [6, 7] {
        cut.section(number, &content(number, None)).unwrap();
    }
    for (number, points, bytes) in [(12, 15, G1), (13, 7, G2), (14, 7, G1), (15, 7, G1)] {
        let section = content(number, Some(points * bytes));
        cut.section(number, &section).unwrap();
    }

    assert_eq!(verify_file(&cut.into_inner()), Ok(()));
}

fn montgomery_bytes<P: Point>(point: P) -> Vec<u8> {
    let mut out = Vec::new();
    point.write_montgomery(&mut out);
    out
}

/// Changes each value that the responses, the challenges and the proofs depend on (bug class Z13 in
/// `docs/internals/bug-classes.md`).
#[test]
fn powers_with_any_changed_contribution_field_are_refused() {
    type Change = fn(&mut PowersContribution);
    type ChangeAll = fn(&mut Vec<PowersContribution>);
    use PowersProblem::{G1, G2, Proof, Subgroup};
    use Secret::{Alpha, Beta, Tau};
    let powers = three_contributions();
    let changes: [(PowersProblem, Change); 16] = [
        (G1(Tau), |it| double(&mut it.tau_g1)),
        (G1(Alpha), |it| double(&mut it.alpha_g1)),
        (G1(Beta), |it| double(&mut it.beta_g1)),
        (G2(Tau), |it| double(&mut it.tau_g2)),
        (G2(Beta), |it| double(&mut it.beta_g2)),
        (Subgroup, |it| it.beta_g2 = outside_of_subgroup()),
        (Subgroup, |it| it.tau_g2 = outside_of_subgroup()),
        (Proof(Tau), |it| double(&mut it.tau.g1_s)),
        (Proof(Tau), |it| double(&mut it.tau.g1_sx)),
        (Proof(Tau), |it| double(&mut it.tau.g2_spx)),
        (Proof(Alpha), |it| double(&mut it.alpha.g1_s)),
        (Proof(Alpha), |it| double(&mut it.alpha.g1_sx)),
        (Proof(Alpha), |it| double(&mut it.alpha.g2_spx)),
        (Proof(Beta), |it| double(&mut it.beta.g1_s)),
        (Proof(Beta), |it| double(&mut it.beta.g1_sx)),
        (Proof(Beta), |it| double(&mut it.beta.g2_spx)),
    ];
    for (problem, change) in changes {
        let error = error_after(&powers, |powers| change(&mut powers.contributions[1]));
        assert_eq!(error, InvalidPowers::Contribution { number: 2, problem });
    }

    // The proofs of each contribution depend on the challenge of the previous contribution.
    let histories: [(usize, ChangeAll); 3] = [
        (3, |contributions| contributions[1].next_challenge[0] ^= 1),
        (1, |contributions| contributions.swap(0, 1)),
        (1, |contributions| drop(contributions.drain(..2))),
    ];
    for (number, change) in histories {
        let error = error_after(&powers, |powers| change(&mut powers.contributions));
        let problem = Proof(Tau);
        assert_eq!(error, InvalidPowers::Contribution { number, problem });
    }

    let cut = error_after(&powers, |powers| drop(powers.contributions.pop()));
    assert_eq!(cut, InvalidPowers::Response);
}

#[test]
fn ptau_file_without_exactly_one_beta_point_is_refused() {
    let file = file_of(&three_contributions());
    let sections = Sections::parse("ptau", 1, &file).unwrap();
    let with_beta = |beta: Option<&[u8]>| {
        let count = if beta.is_some() { 7 } else { 6 };
        let mut other = Writer::new(Vec::new(), "ptau", 1, count).unwrap();
        for number in 1..=7 {
            let mut cursor = sections.section(number).unwrap();
            let content = cursor.take(cursor.left()).unwrap();
            match (number, beta) {
                (6, None) => {}
                (6, Some(beta)) => other.section(6, beta).unwrap(),
                _ => other.section(number, content).unwrap(),
            }
        }
        other.into_inner()
    };

    let beta = montgomery_bytes(three_contributions().beta_g2);
    assert!(Ptau::parse(&with_beta(Some(&beta))).is_ok());
    for wrong in [None, Some(&[][..]), Some(&[&beta[..], &beta].concat())] {
        assert!(Ptau::parse(&with_beta(wrong)).is_err(), "{wrong:?}");
    }
}

#[test]
fn changed_hashes_of_the_last_contribution_are_refused() {
    let powers = three_contributions();
    let last = |change: &dyn Fn(&mut PowersContribution)| {
        error_after(&powers, |powers| change(&mut powers.contributions[2]))
    };
    let challenge = last(&|it| it.next_challenge[63] ^= 1);
    assert_eq!(challenge, InvalidPowers::Challenge);

    // Change each part of the hash state: the block, the chain value, the number of compressed
    // bytes, the number of bytes in the block.
    for at in [0, 128, 192, 200] {
        let state = last(&|it| it.response_state[at] ^= 1);
        assert_eq!(state, InvalidPowers::Response, "{at}");
    }

    let problem = PowersProblem::State;
    let refused = InvalidPowers::Contribution { number: 3, problem };
    assert_eq!(last(&|it| it.response_state[201] ^= 1), refused);
}

#[test]
fn contribution_to_powers_must_match_its_beacon_value() {
    let powers = three_contributions();
    let beacon = |change: fn(&mut u32, &mut Vec<u8>)| {
        let error = error_after(&powers, |powers| {
            match &mut powers.contributions[2].source {
                Source::Beacon {
                    iterations_log2,
                    value,
                    ..
                } => change(iterations_log2, value),
                Source::Person { .. } => panic!("the third contribution is a beacon"),
            }
        });
        match error {
            InvalidPowers::Contribution { number: 3, problem } => problem,
            other => panic!("{other}"),
        }
    };

    let refused = PowersProblem::Beacon(Secret::Tau);
    assert_eq!(beacon(|iterations, _| *iterations += 1), refused);
    assert_eq!(beacon(|_, value| value[0] ^= 1), refused);

    let iterations_log2 = 63;
    let refused = CeremonyError::BeaconIterations { iterations_log2 };
    let refused = PowersProblem::BeaconParameters(refused);
    assert_eq!(beacon(|iterations, _| *iterations = 63), refused);
}

#[test]
fn incomplete_ptau_files_and_wrong_sizes_are_refused() {
    let file = golden("prepared.ptau");
    for length in 0..file.len() {
        assert!(Ptau::parse(&file[..length]).is_err(), "{length}");
    }

    // The file's header and the section's header have 24 bytes. log2 of the ceremony's size
    // follows that of the file's.
    let power = 24 + POWER_OFFSET;
    for other in [0_u32, 1, 3, 27, 28, u32::MAX] {
        let mut changed = file.clone();
        changed[power..power + 4].copy_from_slice(&other.to_le_bytes());
        assert!(Ptau::parse(&changed).is_err(), "2^{other}");
    }
    for other in [0_u32, 1, 29, u32::MAX] {
        let mut changed = file.clone();
        changed[power + 4..power + 8].copy_from_slice(&other.to_le_bytes());
        assert!(Ptau::parse(&changed).is_err(), "cut from 2^{other}");
    }
    let mut changed = file.clone();
    changed[24 + 4] ^= 1;
    let error = Ptau::parse(&changed).unwrap_err();
    assert!(error.problem.contains("another curve"), "{error}");
}

#[test]
fn contribution_to_truncated_powers_of_tau_is_refused() {
    let mut powers = powers::new::<E>(2).unwrap();
    powers.ceremony_power = 3;
    let refused = powers::contribute(&mut powers, None, &mut seeded(1), &Quiet);
    assert_eq!(refused, Err(CeremonyError::Truncated));
    for power in [0, 28, u32::MAX] {
        assert_eq!(powers::new::<E>(power), Err(CeremonyError::Power { power }));
    }
}

#[test]
fn powers_with_only_a_beacon_are_refused() {
    let mut powers = powers::new::<E>(2).unwrap();
    powers::beacon(&mut powers, None, &[7], 10, &Quiet).unwrap();
    assert_eq!(
        verify_file(&file_of(&powers)),
        Err(InvalidPowers::OnlyBeacons)
    );
}

/// Returns changes that add a point of small order to a list of the powers.
fn lists_outside_subgroup() -> Vec<fn(&mut Powers)> {
    let in_g1: [fn(&mut Powers); 3] = [
        |it| leave_subgroup(&mut it.tau_g1[6]),
        |it| leave_subgroup(&mut it.alpha_tau_g1[2]),
        |it| leave_subgroup(&mut it.beta_tau_g1[3]),
    ];
    let mut changes = Vec::from_iter(in_g1.into_iter().filter(|_| g1_has_cofactor()));
    changes.push(|it| leave_subgroup(&mut it.tau_g2[3]));
    changes
}

/// The result would reveal the contributor's secret modulo the small order.
#[test]
fn no_secret_multiplies_a_point_of_small_order() {
    let valid = three_contributions();
    let mut changes = lists_outside_subgroup();
    changes.push(|it| leave_subgroup(&mut it.beta_g2));
    for change in changes {
        let mut powers = valid.clone();
        change(&mut powers);
        let refused = powers::contribute(&mut powers, None, &mut seeded(1), &Quiet);
        assert_eq!(refused, Err(CeremonyError::Subgroup));
    }
}

/// A truncated file has no hashes that would show the change.
#[test]
fn power_with_a_part_of_small_order_is_refused() {
    let mut truncated = powers::new::<E>(3).unwrap();
    powers::contribute(&mut truncated, None, &mut seeded(3), &Quiet).unwrap();
    truncated.power = 2;
    truncated.tau_g1.truncate(7);
    truncated.tau_g2.truncate(4);
    truncated.alpha_tau_g1.truncate(4);
    truncated.beta_tau_g1.truncate(4);
    assert_eq!(verify_file(&file_of(&truncated)), Ok(()));

    for change in lists_outside_subgroup() {
        let error = error_after(&truncated, change);
        assert!(matches!(error, InvalidPowers::Subgroup { .. }), "{error}");
    }
}

#[test]
fn contribution_with_a_part_of_small_order_is_refused() {
    let powers = three_contributions();
    let in_g1: [fn(&mut PowersContribution); 5] = [
        |it| leave_subgroup(&mut it.tau_g1),
        |it| leave_subgroup(&mut it.alpha_g1),
        |it| leave_subgroup(&mut it.beta_g1),
        |it| leave_subgroup(&mut it.tau.g1_s),
        |it| leave_subgroup(&mut it.beta.g1_sx),
    ];
    let mut changes = Vec::from_iter(in_g1.into_iter().filter(|_| g1_has_cofactor()));
    changes.push(|it| leave_subgroup(&mut it.alpha.g2_spx));

    for change in changes {
        let error = error_after(&powers, |powers| change(&mut powers.contributions[1]));
        let problem = PowersProblem::Subgroup;
        assert_eq!(error, InvalidPowers::Contribution { number: 2, problem });
    }
}
