# shellcheck shell=bash
# Functions for a demo that shows the finished lessons. Load them at the top of the repository.

# setting DIRECTORY KEY
# Prints a value of the directory's lesson.toml, without the quotes around it.
setting() {
    [[ -f $1/lesson.toml ]] || return 0
    sed -nE "s/\r$//; /^$2 *= */ { s///; s/^[\"'](.*)[\"'] *$/\1/; p }" "$1/lesson.toml"
}

# finished DIRECTORY LESSON...
# Prints those lessons that the program in the directory has passed. Name all of them, in order.
finished() {
    local current name
    current=$(setting "$1" lesson)
    [[ $current ]] || return 0

    for name in "${@:2}"; do
        if [[ $name != "$current" || $(setting "$1" stage) == "done" ]]; then echo "$name"; fi
        if [[ $name == "$current" ]]; then break; fi
    done
}

# show_lessons [LESSON...]
# Calls the demo's function `show` for these lessons, or else for all in its array `lessons`.
# shellcheck disable=SC2154
show_lessons() {
    local name
    if (($# == 0)); then set -- "${lessons[@]}"; fi
    if (($# == 0)); then echo "No lesson is finished yet. Run 'lesson' to begin."; fi

    for name; do
        if [[ " ${lessons[*]} " != *" $name "* ]]; then
            echo "error: lesson $name is not finished; choose among: ${lessons[*]}" >&2
            exit 1
        fi

        echo "== Lesson $name"
        show "$name"
        echo
    done
}

# with_lesson ARGUMENT...
# Runs the course's test runner, for the parts that have no command line of their own.
with_lesson() {
    if command -v lesson >/dev/null; then
        lesson "$@"
    else
        echo "This part needs the course's test runner: lesson $*"
    fi
}

# show_stage LESSON STAGE
show_stage() {
    with_lesson --lesson "$1" --stage "$2"
}
