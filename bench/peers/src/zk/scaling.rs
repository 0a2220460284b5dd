//! `zk-scaling`: how the time and the memory of a whole command grow with the circuit.
//!
//! Each prover reads the same key and witness of the synthetic circuit, and writes a proof, which
//! must verify. The time includes reading the files, and all checks that the prover makes.

use std::path::{Path, PathBuf};

use super::Toolchain;
use super::child::ProofJob;
use super::files::Files;
use super::plot::{self, Line};
use super::programs::{self, measure};
use crate::error::{Result, cannot};
use crate::job::{self, Figures};
use crate::report::Section;
use crate::settings::{Bench, rotated};

/// The description of a plot.
struct Plot {
    /// The name of the measured quantity.
    quantity: &'static str,
    title: &'static str,
    /// The measured value that the plot shows as 1.
    unit: f64,
    file: &'static str,
}

const PLOTS: [Plot; 3] = [
    Plot {
        quantity: "process_s",
        title: "Time of the whole command, in seconds",
        unit: 1.0,
        file: "zk-scaling-time.svg",
    },
    Plot {
        quantity: "process_cpu_s",
        title: "CPU time of the whole command, in seconds",
        unit: 1.0,
        file: "zk-scaling-cpu.svg",
    },
    Plot {
        quantity: "process_peak_bytes",
        title: "Peak memory of the whole command, in MiB",
        unit: 1_048_576.0,
        file: "zk-scaling-memory.svg",
    },
];

/// The options of `zk-scaling`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ScalingOptions {
    /// Largest circuit of `zk-scaling`, as the binary logarithm of its constraints
    #[arg(long, value_name = "N", default_value_t = 21, value_parser = clap::value_parser!(u32).range(14..=27))]
    largest_log2: u32,
    /// CPU seconds of one proof after which `zk-scaling` gives another project's prover no
    /// larger circuit
    #[arg(long, value_name = "SECONDS", default_value_t = 300.0)]
    prover_limit_s: f64,
    /// Directory to which `zk-scaling` writes its plots
    #[arg(long, value_name = "DIR")]
    plots: Option<PathBuf>,
}

/// The compared provers.
#[derive(Clone, PartialEq)]
enum Prover {
    Command(Toolchain),
    Arkworks,
}

impl Prover {
    fn name(&self) -> &'static str {
        match self {
            Self::Command(Toolchain::Native(_)) => "rapidsnark",
            Self::Command(toolchain) => toolchain.name(),
            Self::Arkworks => "ark-groth16",
        }
    }

    fn is_ours(&self) -> bool {
        matches!(self, Self::Command(Toolchain::Keyproof(_)))
    }

    /// Measures one proof of the circuit whose files are in `dir`.
    fn measure(&self, bench: &Bench, dir: &Path) -> Result<Figures> {
        let files = Files::new(dir);
        let output = bench.temporary()?;
        let command = || match self {
            Self::Command(toolchain) => Ok(toolchain.prove(&files)),
            Self::Arkworks => job::command(&bench.order(0, ProofJob::Arkworks, dir)),
        };

        // The first proof of `zk-prove` with a key also checks the key's points.
        let mut figures = Figures::new();
        if self.is_ours() {
            figures.extend(measure("first_process", [command()?], output.path())?);
        }
        figures.extend(measure("process", [command()?], output.path())?);
        files.verify(output.path())?;
        Ok(figures)
    }
}

/// Measures all installed provers with circuits of growing size.
pub(crate) fn section(
    bench: &Bench,
    options: &ScalingOptions,
    section: &mut Section,
) -> Result<()> {
    let mut provers = installed(bench, section)?;
    let names: Vec<_> = provers.iter().map(Prover::name).collect();
    let sizes: Vec<u32> = if bench.quick {
        vec![5, 6]
    } else {
        (14..=options.largest_log2).collect()
    };

    for &domain_log2 in &sizes {
        let dir = bench.temporary()?;
        let named = |(quantity, value): (String, f64)| (figure(&quantity, domain_log2), value);
        let prepare = ProofJob::Prepare { domain_log2 };
        let prepared = job::measure(&bench.order(0, prepare, dir.path()))?;
        section.sizes.extend(prepared.into_iter().map(named));

        let mut slow = Vec::new();
        for run in 0..bench.runs {
            for prover in rotated(run, &provers) {
                let name = prover.name();
                eprintln!("bench: run {}: {name}, 2^{domain_log2}", run + 1);
                let figures = prover.measure(bench, dir.path())?;
                if figures["process_cpu_s"] > options.prover_limit_s {
                    slow.push(prover);
                }
                section.add(run, name, figures.into_iter().map(named).collect());
            }
        }
        provers.retain(|prover| prover.is_ours() || !slow.contains(prover));
    }

    match &options.plots {
        Some(dir) => write_plots(section, &names, &sizes, dir),
        None => Ok(()),
    }
}

fn installed(bench: &Bench, section: &mut Section) -> Result<Vec<Prover>> {
    let ours = Toolchain::Keyproof(bench.zk_prove()?);
    let peers = [
        programs::snarkjs(section).map(Toolchain::Snarkjs),
        programs::rapidsnark(section).map(Toolchain::Native),
    ];

    let mut provers = vec![Prover::Command(ours), Prover::Arkworks];
    provers.extend(peers.into_iter().flatten().map(Prover::Command));
    Ok(provers)
}

/// Returns the name of a measured quantity at one size.
fn figure(quantity: &str, domain_log2: u32) -> String {
    format!("{quantity} 2^{domain_log2}")
}

fn write_plots(
    section: &Section,
    provers: &[&'static str],
    sizes: &[u32],
    dir: &Path,
) -> Result<()> {
    std::fs::create_dir_all(dir).map_err(cannot("create the directory of the plots"))?;

    for plot in PLOTS {
        let mut lines = Vec::new();
        for name in provers {
            let point = |&log2: &u32| {
                let median = section.median(name, &figure(plot.quantity, log2))?;
                Some((log2, median / plot.unit))
            };
            let points = sizes.iter().filter_map(point).collect();
            lines.push(Line { name, points });
        }

        plot::draw(&dir.join(plot.file), plot.title, &lines).map_err(cannot("write a plot"))?;
    }
    Ok(())
}
