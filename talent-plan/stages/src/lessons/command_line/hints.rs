//! The hints of milestones 1 and 2.

use crate::Hint;

pub(super) const ARGUMENTS: Hint = Hint {
    question: "Where does your program get the words of its command line?",
    idea: "Compare the list of arguments with each command that you know. For the list with the single word `-V`, print a name and a version to standard output, and exit with code 0.",
    solution: ("1/rust/src/main.rs", "[\"-V\"]"),
};

pub(super) const MISSING_KEY: Hint = Hint {
    question: "A shell script calls your program. How can it tell an error from a result?",
    idea: "By the exit code. If the key is missing, `get` and `rm` both print the line `Key not found` to standard output. Then `get` exits with code 0, and `rm` with code 1.",
    solution: ("1/rust/src/main.rs", "[\"get\""),
};

pub(super) const REMOVE_MISSING: Hint = Hint {
    solution: ("1/rust/src/main.rs", "[\"rm\""),
    ..MISSING_KEY
};

pub(super) const QUIET: Hint = Hint {
    question: "Does your program print something to standard output that only you need?",
    idea: "Standard output is for results, and `set` has none. Print messages for debugging to standard error. Exit with code 0.",
    solution: ("1/rust/src/main.rs", "[\"set\""),
};

pub(super) const WRONG_ARGUMENTS: Hint = Hint {
    question: "What does your program do if the arguments match none of its commands exactly?",
    idea: "Check the name of the command and the exact number of arguments before you execute anything. In all other cases, print the usage to standard error and exit with code 2.",
    solution: ("1/rust/src/main.rs", "_ =>"),
};

pub(super) const LOG: Hint = Hint {
    question: "The process of `set` has ended before `get` starts. Where can the value be in the meantime?",
    idea: "Let `set` append one record with the key and the value to a file. When the program starts, read all records of this file into a map. The stage `keydir` will replace the values in this map by their offsets.",
    solution: ("2/rust/src/store.rs", "fn write("),
};

pub(super) const DIRECTORY: Hint = Hint {
    question: "Where is your file, and what happens if it does not exist yet?",
    idea: "Use a relative path, so that the file is in the current directory. A missing file is an empty store, not an error.",
    solution: ("2/rust/src/store.rs", "pub fn open"),
};

pub(super) const NEWEST: Hint = Hint {
    question: "Where in the file does a new record go? If a key has several records, which of them answers `get`?",
    idea: "Open the file in append mode: otherwise each process writes at offset 0, over the earlier records. Read all records in order, and let each one replace the earlier value of its key. Compare whole keys.",
    solution: ("2/rust/src/store.rs", "fn apply("),
};

pub(super) const TOMBSTONE: Hint = Hint {
    question: "The record of `set` is still in the file. How does the next process know about the `rm`?",
    idea: "Let `rm` append a record too: a key without a value, called a tombstone. When the program reads a tombstone, it removes the key from its map.",
    solution: ("2/rust/src/store.rs", "fn remove("),
};

pub(super) const ESCAPE: Hint = Hint {
    question: "How does your program know where a key or a value ends? Can it tell an empty value from a removed key?",
    idea: "A separator can also occur in the data. Write the length before each text, or use a format that escapes special characters, such as JSON. Do not treat an empty value like a missing one.",
    solution: ("2/rust/src/store.rs", "fn encode("),
};

pub(super) const COMPACTION: Hint = Hint {
    question: "Which records of your file will never be read again?",
    idea: "Count the bytes of replaced and of removed values. When they exceed 1 MB, write only the current values to a new file, and rename it to the name of the log.",
    solution: ("2/rust/src/store.rs", "fn compact("),
};

pub(super) const COMPACTION_KEEPS: Hint = Hint {
    question: "Which records does your compaction copy, and to which file does the next record go?",
    idea: "Copy the current value of every key that exists, including the value that was just set. After the rename, open the new file for further writes.",
    solution: ("2/rust/src/store.rs", "fn compact("),
};

pub(super) const KILLED: Hint = Hint {
    question: "Look at the last system call before the crash. What does the next process find in the files at that moment?",
    idea: "Never change the only copy of a value. Write a new file under another name, and then rename it: a rename replaces a file in one step. At the start, ignore an incomplete last record and a leftover new file.",
    solution: ("2/rust/src/store.rs", "fn compact("),
};

pub(super) const SYNC: Hint = Hint {
    question: "When `write` returns, where are the bytes: on the disk, or only in the memory of the kernel?",
    idea: "Only in memory. Flush your own buffer, and then call fsync (Python: os.fsync, Rust: File::sync_all, Go: File.Sync). Do this before the command exits, and before you rename a new file.",
    solution: ("2/rust/src/store.rs", "fn append("),
};

pub(super) const TORN_WRITE: Hint = Hint {
    question: "The file ends with a part of a record. What does your program do with it, and where does it append the next record?",
    idea: "The interrupted command never reported success, so you may drop its record. Find the end of the last complete record, and truncate the file there before you append.",
    solution: ("2/rust/src/store.rs", "fn recover("),
};

pub(super) const DIRECTORY_SYNC: Hint = Hint {
    question: "You have synced the contents of the file. But where is its name stored?",
    idea: "The name is stored in the directory. After you create, rename or delete a file, open the directory that contains it (\".\" for the current one) like a file for reading, and sync it too. Do this before you delete old files.",
    solution: ("2/rust/src/store.rs", "fn compact("),
};

pub(super) const FULL_DISK: Hint = Hint {
    question: "Can a write store fewer bytes than you gave it, or fail? Would your program notice?",
    idea: "Use a function that writes all bytes or returns an error. Flush buffers yourself, because closing a file can hide the error. After an error, exit with code 1.",
    solution: ("2/rust/src/store.rs", "fn append("),
};

pub(super) const CHECKSUM: Hint = Hint {
    question: "How can your program tell a record that it wrote from a record with one changed bit?",
    idea: "Store a checksum with each record. If it is wrong, exit with an error. Only an incomplete record at the very end comes from a crash. If your records begin with a length, give the length its own checksum: a damaged length looks like an incomplete record.",
    solution: ("2/rust/src/store.rs", "fn decode("),
};

pub(super) const KEYDIR: Hint = Hint {
    question: "What does your map store for each key? How much of the log do you hold at once while you replay it?",
    idea: "Replay the log one record at a time, and count the bytes that you have read. Map each key to the offset and the length of its newest record, and read that range of the file in `get`. A compaction moves the records, so it needs new offsets.",
    solution: ("2/rust/src/store.rs", "fn recover("),
};

pub(super) const BATCH: Hint = Hint {
    question: "What does your program do with the argument `batch`? How often does it open the store?",
    idea: "Open the store once. Then read standard input line by line, split each line at its spaces, and pass the words and the open store to the function that executes `set`, `get` and `rm`.",
    solution: ("2/rust/src/main.rs", "fn batch("),
};

pub(super) const APPEND_POSITION: Hint = Hint {
    question: "Where does `set` get the offset that it puts into the keydir? Is that number still right for the second write?",
    idea: "The offset of a new record is the length of the log just before the write. Ask the file for its length, or keep a counter: set it after recovery has truncated the log, and add the bytes of each record, including tombstones. Flush your buffer before `get` reads the file.",
    solution: ("2/rust/src/store.rs", "pub fn write("),
};

pub(super) const NEW_OFFSETS: Hint = Hint {
    question: "Which fields of your store describe the old log? Does your compaction replace each of them?",
    idea: "After the rename, replace the open file, each offset in the keydir, the append position and the count of garbage together. The simplest way is to replay the new log, as at startup.",
    solution: ("2/rust/src/store.rs", "fn compact("),
};
