//! `zk-setup`: the commands of a circuit's trusted setup (phase 2), compared with snarkjs.
//!
//! Both programs get the same circuit and powers of tau. The measurement fails if their initial
//! keys differ, or if a program rejects its own contribution.

use std::fs;

use proof::digest::Digest;
use test_support::root;

use super::programs::{self, measure};
use super::{CIRCUITS, Toolchain, circom, process, require_circom};
use crate::error::{Result, wrong};
use crate::job::Figures;
use crate::report::Section;
use crate::settings::{Bench, rotated};

/// The name of each figure, with its command.
const STEPS: [(&str, &str); 3] = [
    ("setup", "groth16 setup circuit.r1cs final.ptau 0.zkey"),
    ("contribute", "zkey contribute 0.zkey 1.zkey -e=entropy"),
    ("verify", "zkey verify circuit.r1cs final.ptau 1.zkey"),
];

/// Measures both programs.
pub(crate) fn section(bench: &Bench, section: &mut Section) -> Result<()> {
    require_circom()?;
    let ours = Toolchain::Keyproof(bench.zk_prove()?);
    let mut toolchains = vec![ours.clone()];
    toolchains.extend(programs::snarkjs(section).map(Toolchain::Snarkjs));

    let (name, power) = if bench.quick {
        ("poseidon", 8)
    } else {
        ("eddsa", 15)
    };
    let dir = bench.temporary()?;
    let dir = dir.path();
    let command = |toolchain: &Toolchain, line: &str| {
        toolchain.command(&Vec::from_iter(line.split(' ')), &[])
    };

    eprintln!("bench: compiling {name}, and creating its powers of tau");
    for mut command in [
        circom(&root().join(format!("{CIRCUITS}/{name}.circom"))),
        command(&ours, &format!("powersoftau new bn128 {power} 0.ptau")),
        command(&ours, "powersoftau contribute 0.ptau 1.ptau"),
        command(&ours, "powersoftau prepare phase2 1.ptau final.ptau"),
    ] {
        process::run(command.current_dir(dir), &dir.join("output"))?;
    }
    fs::rename(dir.join(format!("{name}.r1cs")), dir.join("circuit.r1cs"))?;

    let mut first_key = None;
    for run in 0..bench.runs {
        for toolchain in rotated(run, &toolchains) {
            eprintln!("bench: run {}: {}", run + 1, toolchain.name());
            let mut figures = Figures::new();
            for (step, line) in STEPS {
                figures.extend(measure(step, [command(&toolchain, line)], dir)?);
            }
            section.add(run, toolchain.name(), figures);

            let key = Digest::of(&fs::read(dir.join("0.zkey"))?);
            if key != *first_key.get_or_insert(key) {
                return Err(wrong(format!("another key from {}", toolchain.name())));
            }
            fs::remove_file(dir.join("1.zkey"))?;
        }
    }
    Ok(())
}
