# Compiles the Solidity files of the current directory. The code of a contract goes to
# target/NAME.bin.
source "$(dirname "$0")/common.sh"
need_tools node solcjs

rm -f target/*.bin
# With --liftoff-only, Node.js does not optimise the compiler, which saves time for small contracts.
node --liftoff-only "$(command -v solcjs)" --bin --optimize --base-path . --output-dir target ./*.sol

# solcjs calls its results FILE_sol_NAME.bin.
for file in target/*_sol_*.bin; do
    mv "$file" "target/${file##*_sol_}"
done
