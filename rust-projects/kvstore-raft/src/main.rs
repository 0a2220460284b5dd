//! The program `kvs-node`.

/// One thread allocates a request, and another thread frees it. The allocator of glibc is slow at
/// this.
#[global_allocator]
static ALLOCATOR: resp_server::Allocator = resp_server::Allocator;

fn main() -> std::process::ExitCode {
    kvstore_raft::program::main()
}
