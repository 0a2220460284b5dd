//! Assertions about the write path, which are active in release builds too.

/// Like `assert!`, but ends the process.
///
/// A panic would end only one thread. It would release the locks on a half-updated index, and other
/// threads would acknowledge writes that build on it. A restart rebuilds the index from the log.
macro_rules! invariant {
    ($condition:expr, $rule:literal) => {
        if !$condition {
            $crate::kvs::invariant::abort($rule);
        }
    };
}
pub(super) use invariant;

#[cold]
#[track_caller]
pub(super) fn abort(rule: &str) -> ! {
    let location = std::panic::Location::caller();
    eprintln!("the storage engine has broken an invariant at {location}: {rule}");
    std::process::abort()
}
