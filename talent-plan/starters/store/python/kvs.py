"""A key-value store. Run `lesson` to see what it does not do yet."""
import sys


def main(arguments):
    print("not implemented:", arguments, file=sys.stderr)
    return 1


sys.exit(main(sys.argv[1:]))
