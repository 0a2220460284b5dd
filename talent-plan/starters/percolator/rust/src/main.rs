//! Runs the oracle, a store or a client in the simulator.

mod simulator;

fn main() {
    simulator::run();
}
