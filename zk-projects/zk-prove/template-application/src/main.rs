//! A program with all commands of `zk-prove`, for this project's statement.

fn main() -> std::process::ExitCode {
    zk_prove::main_with(my_statement::APPLICATIONS)
}
