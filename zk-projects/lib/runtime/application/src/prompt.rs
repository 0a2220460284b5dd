//! Asking for a secret at the terminal.
//!
//! The terminal collects the whole line. A program that reads single keys wakes up for each of
//! them, and other users can see when it does.

use std::fs::File;
use std::io::{self, Read, Write};

use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};
use zeroize::Zeroizing;

/// The byte that Ctrl-C sends.
const CTRL_C: u8 = 3;
/// Longest line of a terminal on Linux, in bytes.
const MAX_LINE_BYTES: usize = 4096;

/// Shows `prompt` on the user's terminal, and returns the line that the user types, without showing
/// it.
///
/// # Errors
///
/// If there is no terminal, the user presses Ctrl-C or Ctrl-D, or the line is not UTF-8 or contains
/// a key such as an arrow.
pub fn ask_secret(prompt: &str) -> io::Result<Zeroizing<String>> {
    let terminal = File::options().read(true).write(true).open("/dev/tty")?;
    ask_at(&terminal, prompt)
}

fn ask_at(mut terminal: &File, prompt: &str) -> io::Result<Zeroizing<String>> {
    let usual = tcgetattr(terminal)?;
    let mut hidden = usual.clone();
    hidden.local_modes |= LocalModes::ICANON | LocalModes::ECHONL;
    // Ctrl-C ends the line instead of the process, which would leave the terminal without echo.
    hidden.local_modes -= LocalModes::ECHO | LocalModes::ISIG;
    hidden.special_codes[SpecialCodeIndex::VEOL] = CTRL_C;

    // Switch off the echo before the prompt appears, because a program may answer at once.
    tcsetattr(terminal, OptionalActions::Now, &hidden)?;
    let line = write!(terminal, "{prompt}").and_then(|()| read_line(terminal));

    // After an error, discard what else was typed. The shell would show it, and it may be the
    // secret again.
    let when = match line {
        Ok(_) => OptionalActions::Now,
        Err(_) => OptionalActions::Flush,
    };
    tcsetattr(terminal, when, &usual)?;
    line
}

fn read_line(mut terminal: &File) -> io::Result<Zeroizing<String>> {
    let mut line = Zeroizing::new([0; MAX_LINE_BYTES]);
    let len = terminal.read(&mut *line)?;
    let Some(line) = line[..len].strip_suffix(b"\n") else {
        return Err(io::Error::other("the input was cancelled"));
    };

    let is_special = |key: char| key.is_control() && key != '\t';
    match std::str::from_utf8(line) {
        Ok(text) if text.contains(is_special) => Err(io::Error::other(
            "the input contains a special key, such as an arrow",
        )),
        Ok(text) => Ok(Zeroizing::new(text.to_owned())),
        Err(_) => Err(io::Error::other("the terminal does not use UTF-8")),
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};

    use super::*;

    /// Types `keys` as soon as the prompt appears. Returns the answer, and what the terminal shows
    /// after the prompt.
    fn answer(keys: &[u8]) -> (Option<String>, String) {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let mut user = File::from(openpt(flags).unwrap());
        unlockpt(&user).unwrap();
        let terminal = File::from(ioctl_tiocgptpeer(&user, flags).unwrap());
        let asking = std::thread::spawn(move || {
            let answer = ask_at(&terminal, "?");
            let modes = tcgetattr(&terminal).unwrap().local_modes;
            assert!(modes.contains(LocalModes::ECHO | LocalModes::ISIG));
            answer.ok().map(|text| text.to_string())
        });
        user.read_exact(&mut [0]).unwrap();
        user.write_all(keys).unwrap();

        let answer = asking.join().unwrap();
        let mut shown = String::new();
        // Reading ends with an error, because the terminal is closed.
        let _ = user.read_to_string(&mut shown);
        (answer, shown)
    }

    #[test]
    fn secret_is_not_shown() {
        let (answer, shown) = answer(b"hun\tter3\x7f2\n");
        assert_eq!((answer.as_deref(), shown.trim()), (Some("hun\tter2"), ""));
    }

    #[test]
    fn cancelled_or_garbled_input_is_refused() {
        for keys in [&b"hun\x03"[..], b"hun\x04", b"hun\x1b[Dter2\n", b"h\xfcn\n"] {
            assert_eq!(answer(keys).0, None);
        }
    }
}
