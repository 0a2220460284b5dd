//! The rule and the hints of each exercise.

use super::Exercise;
use crate::{Hint, Rule};

pub(super) const BUFFER: Exercise = Exercise {
    file: "buffer.rs",
    check: include_str!("checks/buffer.rs"),
    rule: Rule {
        why: "`flush` must move the items out, and leave an empty buffer that the caller can use again.",
        hint: Hint {
            question: "Who owns the buffer after a call of a method that takes `self`? What would the field contain after you move its vector out?",
            idea: "Take `&mut self`. A borrowed struct must stay complete, so swap an empty vector in: `std::mem::take` does this.",
            solution: ("ownership/rust/src/buffer.rs", "pub fn flush"),
        },
    },
};

pub(super) const INTERLEAVE: Exercise = Exercise {
    file: "interleave.rs",
    check: include_str!("checks/interleave.rs"),
    rule: Rule {
        why: "the result takes items from both lists in turn, and then the rest of the longer one.",
        hint: Hint {
            question: "`left[0]` cannot move an item out of a vector. Which kind of iterator can? Where is the rest of the longer list?",
            idea: "`into_iter` consumes a vector, and yields its items by value. Loop over `left`, call `next` on the iterator of `right`, and append its rest at the end.",
            solution: ("ownership/rust/src/interleave.rs", "pub fn interleave"),
        },
    },
};

pub(super) const LONGEST: Exercise = Exercise {
    file: "longest.rs",
    check: include_str!("checks/longest.rs"),
    rule: Rule {
        why: "`longest` must borrow a slice, and return the first longest word without copying it.",
        hint: Hint {
            question: "Does the function need to own the words? Which type can refer to a vector, an array, or a part of them?",
            idea: "Take `&[String]`, and return `Option<&str>`. A loop over a slice yields references. Replace the best word only by a longer one.",
            solution: ("ownership/rust/src/longest.rs", "pub fn longest"),
        },
    },
};

pub(super) const PAIR: Exercise = Exercise {
    file: "pair.rs",
    check: include_str!("checks/pair.rs"),
    rule: Rule {
        why: "`pair` returns the items at `i` and `j` in this order, or `None` for equal or too large indexes.",
        hint: Hint {
            question: "The compiler does not know that `i` and `j` differ. Which method of a slice returns two parts that cannot overlap?",
            idea: "Check the indexes, and call `split_at_mut` with the larger one. Take one item from each part. Swap them if `i` is the larger index.",
            solution: ("ownership/rust/src/pair.rs", "pub fn pair"),
        },
    },
};

pub(super) const LOOKUP: Exercise = Exercise {
    file: "lookup.rs",
    check: include_str!("checks/lookup.rs"),
    rule: Rule {
        why: "a result may borrow from `text` and from `default`, but not from `key`. It must not be a copy.",
        hint: Hint {
            question: "Into which arguments can the result point?",
            idea: "Give these arguments and the result the same lifetime `'a`. Leave it out for `key`.",
            solution: ("ownership/rust/src/lookup.rs", "pub fn lookup_or"),
        },
    },
};

pub(super) const WORDS: Exercise = Exercise {
    file: "words.rs",
    check: include_str!("checks/words.rs"),
    rule: Rule {
        why: "each word is a part of the text, so it borrows from the text and not from the `Words`.",
        hint: Hint {
            question: "If a method's result has no written lifetime, from what does it borrow?",
            idea: "From `self`. Declare `struct Words<'a>` with a field `&'a str` for the unread text, and return `Option<&'a str>`. Skip spaces before each word.",
            solution: ("ownership/rust/src/words.rs", "impl<'a> Words"),
        },
    },
};

pub(super) const STACK: Exercise = Exercise {
    file: "stack.rs",
    check: include_str!("checks/stack.rs"),
    rule: Rule {
        why: "the stack is a linked list of boxes. Dropping it frees all items, however many there are.",
        hint: Hint {
            question: "How do you move the top node out of `&mut self`? When a node is dropped, what drops the node below it?",
            idea: "Use `Option<Box<Node<T>>>` for each link, and `Option::take` to move it. Implement `Drop` with a loop that pops, because the default drop is recursive.",
            solution: ("ownership/rust/src/stack.rs", "impl<T> Stack"),
        },
    },
};

pub(super) const FOLDER: Exercise = Exercise {
    file: "folder.rs",
    check: include_str!("checks/folder.rs"),
    rule: Rule {
        why: "a folder owns its children, and only refers to its parent. Otherwise the tree is never freed.",
        hint: Hint {
            question: "`add` gets only a shared pointer. How can it change the list of children? What are the counts if a parent and its child both hold an `Rc`?",
            idea: "Keep the children in a `RefCell<Vec<Rc<Folder>>>`, and the parent in a `Weak<Folder>`. `Rc::downgrade` creates a `Weak`, and `upgrade` follows it.",
            solution: ("ownership/rust/src/folder.rs", "impl Folder"),
        },
    },
};

pub(super) const PARALLEL: Exercise = Exercise {
    file: "parallel.rs",
    check: include_str!("checks/parallel.rs"),
    rule: Rule {
        why: "all calls of `work` must run at the same time, on borrowed items. The results keep their order.",
        hint: Hint {
            question: "Why does `thread::spawn` refuse a reference? When does your second thread start: before or after the first `join`?",
            idea: "Use `thread::scope`. Collect all handles in a vector, and only then join them. What threads share must be `Sync`, and what they return must be `Send`.",
            solution: ("ownership/rust/src/parallel.rs", "pub fn parallel_map"),
        },
    },
};

pub(super) const CACHE: Exercise = Exercise {
    file: "cache.rs",
    check: include_str!("checks/cache.rs"),
    rule: Rule {
        why: "clones of the cache work on different threads, and the value of each key is computed once.",
        hint: Hint {
            question: "Which types replace `Rc` and `RefCell` between threads? What can another thread do between your check and your insertion?",
            idea: "Use `Arc<Mutex<..>>`. Lock once, and keep the guard until the value is in the map.",
            solution: ("ownership/rust/src/cache.rs", "pub fn get_or_compute"),
        },
    },
};

pub(super) const TRANSFER: Exercise = Exercise {
    file: "transfer.rs",
    check: include_str!("checks/transfer.rs"),
    rule: Rule {
        why: "bad input gives the first error of the enum that applies, and leaves all accounts unchanged.",
        hint: Hint {
            question: "If your last check fails, what has the function already changed?",
            idea: "Read both balances first; `ok_or` turns a `None` into an error for `?`. Do all checks, with `checked_add` for the overflow. Write at the end.",
            solution: ("ownership/rust/src/transfer.rs", "pub fn transfer"),
        },
    },
};

pub(super) const SUM: Exercise = Exercise {
    file: "sum.rs",
    check: include_str!("checks/sum.rs"),
    rule: Rule {
        why: "each failure has its own variant and message, and `source()` returns the error that caused it.",
        hint: Hint {
            question: "Which error does each call return, and which variant of `SumError` can hold it? Which traits does `std::error::Error` need?",
            idea: "Wrap each error with `map_err` before `?`. Count lines from 1. Implement `Display` with a `match`, and then `Error` with the method `source`.",
            solution: ("ownership/rust/src/sum.rs", "pub fn sum_file"),
        },
    },
};
