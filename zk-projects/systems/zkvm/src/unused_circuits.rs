//! Definitions of the functions that the linker needs from RISC Zero's circuits for recursion and
//! Keccak.
//!
//! `.cargo/config.toml` turns off the compilation of these circuits. The prover calls them only to
//! compress a receipt, or for a program that asks for Keccak.

macro_rules! abort_if_called {
    ($($name:ident)*) => {$(
        #[unsafe(no_mangle)]
        extern "C" fn $name() -> ! {
            panic!("{} is not part of this build", stringify!($name))
        }
    )*};
}

abort_if_called! {
    risc0_circuit_keccak_cpu_poly_fp
    risc0_circuit_keccak_cpu_witgen
    risc0_circuit_recursion_cpu_accum
    risc0_circuit_recursion_cpu_eval_check
    risc0_circuit_recursion_cpu_witgen
}
