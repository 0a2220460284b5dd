# Proposes updates of the dependencies each week. Compatible updates share one pull request.
# Untested on GitHub: this file matches Dependabot's schema.
version: 2

updates:
  - package-ecosystem: cargo
    directories:
      - /
      - /rust-projects/lib/redis/resp/fuzz
      - /rust-projects/storage/fuzz
      - /zk-projects/proof/fuzz
      - /zk-projects/systems/zkvm
    schedule: { interval: weekly }
    groups:
      compatible: { update-types: [minor, patch] }
    # Keys and proofs can change with any version of these crates.
    ignore:
      - dependency-name: halo2-axiom
      - dependency-name: snark-verifier
      - dependency-name: risc0-*

  - package-ecosystem: npm
    directories:
      - /.ci/linters
      - /bench/peers/circuits
      - /rust-projects/testing/cluster-tests/frameworks
      - /rust-projects/testing/test-support/clients
      - /smart-contracts
      - /zk-projects
      - /zk-projects/browser/package
    schedule: { interval: weekly }
    groups:
      compatible: { update-types: [minor, patch] }
    # The compiler's version is a part of the code of deployed verifiers.
    ignore:
      - dependency-name: solc

  - package-ecosystem: pip
    directories:
      - /.ci/linters
      - /rust-projects/testing/cluster-tests/frameworks
      - /rust-projects/testing/test-support/clients
    schedule: { interval: weekly }
    groups:
      compatible: { update-types: [minor, patch] }

  - package-ecosystem: gomod
    directories:
      - /bench/peers/gnark
      - /rust-projects/testing/cluster-tests/client-go
      - /rust-projects/testing/cluster-tests/porcupine
    schedule: { interval: weekly }
    groups:
      compatible: { update-types: [minor, patch] }

  - package-ecosystem: maven
    directory: /rust-projects/testing/cluster-tests/frameworks/apps/spring
    schedule: { interval: weekly }

  - package-ecosystem: github-actions
    directory: /
    schedule: { interval: weekly }
