#!/bin/sh
# Measures our solutions of the Go track in Go and in Rust. Needs `lesson`, `go` and `cargo`.
set -eu
solutions=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
for name in sort mapreduce join; do
    for language in go rust; do
        directory=$work/$name-$language
        lesson new "$directory" "--$language" --from "$name" >/dev/null
        cp -R "$solutions/$name/$language/." "$directory"
        echo "$name in $language, three runs:"
        for _ in 1 2 3; do
            (cd "$directory" && lesson --stage large >"$work/report") || { cat "$work/report"; exit 1; }
            sed -n 's/.*  ok  /    /p' "$work/report"
        done
    done
done
