# Compiles circuit.circom of the current directory into the directory `target`.
set -e
PATH="$PWD/node_modules/.bin:$PWD/../node_modules/.bin:$PATH"

if command -v circom2 >/dev/null; then
    circom=circom2
elif command -v circom >/dev/null; then
    circom=circom
else
    echo "The compiler circom is not installed. Install Node.js, and run this command at the top of your repository:" >&2
    echo "    npm install --prefix . circom2" >&2
    echo "Or install circom itself: https://docs.circom.io/getting-started/installation/" >&2
    exit 1
fi

# circom2 can include only files below the directory in which it runs.
project="./${PWD##*/}"
mkdir -p target
cd ..

# With --O0, the compiler keeps all signals, so that the audit can examine them.
$circom "$project/circuit.circom" --prime bn128 --r1cs --wasm --sym --O0 -o "$project/target" >"$project/target/circom.log"
