// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {BabyJubjub} from "./BabyJubjub.sol";
import {EventChecksum} from "./EventChecksum.sol";
import {GROUP_ORDER, IVerifier, requireVerifier} from "./IVerifier.sol";
import {Payload} from "./Payload.sol";

/// @title One vote with encrypted ballots, whose total any `threshold` of the trustees can decrypt
/// @dev The order of calls: each trustee `join`s, each trustee `confirm`s, voters `cast`, `close`, trustees `share`, `tally`.
///      A ballot is two ElGamal ciphertexts (A, B), stored as A.x, A.y, B.x, B.y. Option i is digit i / 2 of message i % 2, in the radix
///      `voters + 1`. The last option has no digit: it gets the remaining ballots. The crate `vote` describes both statements.
contract Vote is EventChecksum {
    using BabyJubjub for BabyJubjub.Point;

    /// A vote needs a root, a duration, 2 to 9 options, 1 to 16 different trustees, a threshold of at most their number, and 1 to 2^20
    /// voters. With 6 or 7 options the limit is 65,535 voters, and with more options 4,095.
    error InvalidSetup();
    /// The sender is not a trustee, has already taken this step, or must wait for the other trustees.
    error NotTrusteesTurn();
    /// A point is not on the curve, or a list has the wrong length.
    error MalformedPoints();
    /// The vote has not begun, or has ended.
    error NotOpen();
    /// This member has already voted.
    error AlreadyVoted();
    /// The vote has as many ballots as voters.
    error TooManyBallots();
    /// A vote can be closed only after its end, or when all voters have voted.
    error TooEarly();
    /// The public key is not that of this trustee's share.
    error WrongKey();
    /// The vote is not closed, or the share is not for its totals.
    error NotTheTotals();
    /// The tally needs the published shares of `threshold` different trustees, in ascending order.
    error WrongShares();
    /// The counts are not those of the ballots.
    error WrongCounts();
    /// The result has already been published.
    error AlreadyTallied();

    struct Setup {
        string question;
        string[] options;
        /// Root of the Merkle tree of the voters.
        uint256 root;
        uint32 voters;
        /// Seconds from the last confirmation to the end.
        uint32 duration;
        uint8 threshold;
        address[] trustees;
        /// For each trustee: the public key with which the others encrypt its key shares.
        uint256[2][] encryptionKeys;
    }

    enum Step {
        None,
        Listed,
        Joined,
        Confirmed,
        Shared
    }

    struct Trustee {
        /// From 1. The trustee's key is the value of the trustees' polynomial at this number.
        uint8 number;
        Step step;
        /// After `confirm`: the hash of the trustee's public key. After `share`: the hash of its share.
        bytes30 digest;
    }

    /// A trustee's key times the point A of each total.
    struct Share {
        address trustee;
        uint256[4] points;
    }

    event Created(Setup setup);
    event Joined(uint8 number, uint256[2][] coefficients, uint256[] encryptedShares, uint256[2] signature, uint256[8] proof);
    event Opened(uint256 end);
    event Cast(uint256 nullifier, uint256[8] ciphertexts, uint256[8] proof);
    event Closed();
    event Shared(uint8 number, uint256[4] points, uint256[8] proof);
    event Result(uint256[] counts);

    IVerifier public immutable ballotVerifier;
    IVerifier public immutable trusteeVerifier;
    /// The hash of question and options.
    bytes32 private immutable subject;
    uint256 private immutable root;
    uint256 private immutable voters;
    uint256 private immutable options;
    uint256 private immutable duration;
    uint256 private immutable threshold;
    uint256 private immutable trusteeCount;

    uint8 private joined;
    uint8 private confirmed;
    uint32 public ballots;
    /// The first second in which ballots are refused. 0 before the vote opens, and after `close`.
    uint64 public end;
    /// After `close`: the hash of the points A of both totals.
    bytes32 private closedTotals;
    /// The coefficients of the sum of the trustees' polynomials, each times G. The first one is the public key of the vote.
    uint256[2][16] private coefficients;
    uint256[8] private totals;
    uint256[] private counts;
    mapping(address => Trustee) public trustees;
    mapping(uint256 nullifier => bool) public hasVoted;

    constructor(IVerifier ballotVerifier_, IVerifier trusteeVerifier_, Setup memory setup) {
        requireVerifier(ballotVerifier_, 3);
        requireVerifier(trusteeVerifier_, 3);
        ballotVerifier = ballotVerifier_;
        trusteeVerifier = trusteeVerifier_;
        bytes32 hash = keccak256(bytes(setup.question));
        for (uint256 i = 0; i < setup.options.length; ++i) {
            hash = keccak256(abi.encode(hash, keccak256(bytes(setup.options[i]))));
        }
        subject = hash;
        root = setup.root;
        voters = setup.voters;
        options = setup.options.length;
        duration = setup.duration;
        threshold = setup.threshold;
        trusteeCount = setup.trustees.length;
        if (root == 0 || root >= GROUP_ORDER || voters == 0 || voters > 2 ** 20 || duration == 0) revert InvalidSetup();
        // A total of 48 bits can be decrypted in seconds.
        if (options < 2 || options > 9 || (voters + 1) ** (options / 2) > 2 ** 48) revert InvalidSetup();
        if (threshold == 0 || threshold > trusteeCount || trusteeCount > 16) revert InvalidSetup();
        if (setup.encryptionKeys.length != trusteeCount) revert InvalidSetup();
        for (uint8 i = 0; i < trusteeCount; ++i) {
            if (trustees[setup.trustees[i]].step != Step.None) revert InvalidSetup();
            trustees[setup.trustees[i]] = Trustee(i + 1, Step.Listed, 0);
            if (i < threshold) coefficients[i][1] = 1;
        }
        emit Created(setup);
        recordEvent(abi.encode(setup));
    }

    /// Adds a trustee's polynomial. The proof shows that the trustee knows the first coefficient. Without it, the last trustee could
    /// choose a point that cancels the keys of the others. The contract only publishes the signature: voters and trustees check it.
    function join(
        uint256[8] calldata proof,
        uint256 commitment,
        uint256[2][] calldata own,
        uint256[] memory encryptedShares,
        uint256[2] memory signature
    ) external {
        (uint8 number,) = advance(Step.Joined, 0);
        if (own.length != threshold || encryptedShares.length != trusteeCount) revert MalformedPoints();
        ++joined;
        for (uint256 i = 0; i < threshold; ++i) {
            if (!BabyJubjub.isOnCurve(own[i][0], own[i][1])) revert MalformedPoints();
            BabyJubjub.Point memory sum = coefficient(i);
            sum.add(BabyJubjub.point(own[i][0], own[i][1]));
            coefficients[i] = sum.coordinates();
        }
        emit Joined(number, own, encryptedShares, signature, proof);
        recordEvent(abi.encode(number, own, encryptedShares, signature, proof));
        uint256[] memory words = new uint256[](11);
        words[0] = contextOf(number, Step.Joined);
        for (uint256 i = 0; i < 2; ++i) {
            words[1 + i] = words[7 + i] = words[9 + i] = own[0][i];
            words[3 + i] = words[5 + i] = i == 0 ? BabyJubjub.GX : BabyJubjub.GY;
        }
        verify(trusteeVerifier, proof, commitment, words);
    }

    /// Confirms that the sender has received a correct key share from each trustee. The last confirmation opens the vote.
    function confirm() external {
        if (joined != trusteeCount) revert NotTrusteesTurn();
        uint256 number = trustees[msg.sender].number;
        BabyJubjub.Point memory key = BabyJubjub.point(0, 1);
        for (uint256 i = threshold; i > 0; --i) {
            key = key.times(number);
            key.add(coefficient(i - 1));
        }
        advance(Step.Confirmed, keccak256(abi.encode(key.coordinates())));
        if (++confirmed < trusteeCount) return;
        // Begin with an encryption of 0 in which no coordinate is 0. Otherwise the first voter would pay for new storage slots.
        (uint256 x, uint256 y) = (coefficients[0][0], coefficients[0][1]);
        totals = [BabyJubjub.GX, BabyJubjub.GY, x, y, BabyJubjub.GX, BabyJubjub.GY, x, y];
        end = uint64(block.timestamp + duration);
        emit Opened(end);
        recordEvent(abi.encode(end));
    }

    /// Adds a ballot to the totals. Any account may send it.
    function cast(uint256[8] calldata proof, uint256 commitment, uint256 nullifier, uint256[8] calldata ciphertexts) external {
        if (block.timestamp >= end) revert NotOpen();
        if (hasVoted[nullifier]) revert AlreadyVoted();
        if (++ballots > voters) revert TooManyBallots();
        hasVoted[nullifier] = true;
        emit Cast(nullifier, ciphertexts, proof);
        recordEvent(abi.encode(nullifier, ciphertexts, proof));
        uint256[] memory words = new uint256[](15);
        words[0] = root;
        words[1] = nullifier;
        words[2] = scope();
        words[3] = coefficients[0][0];
        words[4] = coefficients[0][1];
        words[5] = voters + 1;
        words[6] = (1 << (options - 1)) - 1;
        assembly ("memory-safe") {
            // words[7] to words[14]
            calldatacopy(add(words, 256), ciphertexts, 256)
        }
        // The proof also shows that the points are on the curve.
        verify(ballotVerifier, proof, commitment, words);
        addToTotals(ciphertexts);
    }

    /// Fixes the totals. Nobody can cut a vote short: the total of the first few ballots would reveal them.
    function close() external {
        if (end == 0) revert NotOpen();
        if (block.timestamp < end && ballots < voters) revert TooEarly();
        end = 0;
        closedTotals = keccak256(abi.encode(totals[0], totals[1], totals[4], totals[5]));
        emit Closed();
        recordEvent("");
    }

    /// Publishes a trustee's share of the decryption. `values` are the trustee's public key, the points A of both totals, and the
    /// trustee's key times each A. Comparing them with hashes costs less gas than reading them from storage.
    function share(uint256[8] calldata proof, uint256 commitment, uint256[10] calldata values) external {
        uint256[] memory words;
        bytes32 keyHash;
        bytes32 totalsHash;
        bytes32 shareHash;
        uint256[4] calldata points;
        assembly ("memory-safe") {
            // This is new uint256[](11), without the cost of clearing the words.
            words := mload(0x40)
            mstore(words, 11)
            mstore(0x40, add(words, 384))
            let first := add(words, 64)
            calldatacopy(first, values, 320)
            keyHash := keccak256(first, 64)
            totalsHash := keccak256(add(first, 64), 128)
            shareHash := keccak256(add(first, 192), 128)
            points := add(values, 192)
        }
        if (totalsHash != closedTotals) revert NotTheTotals();
        (uint8 number, bytes30 confirmedKey) = advance(Step.Shared, shareHash);
        if (bytes30(keyHash) != confirmedKey) revert WrongKey();
        words[0] = contextOf(number, Step.Shared);
        emit Shared(number, points, proof);
        recordEvent(abi.encode(number, points, proof));
        verify(trusteeVerifier, proof, commitment, words);
    }

    /// Checks the number of votes for each option, and publishes it. The sender finds these numbers by a search.
    function tally(uint256[] calldata claimed, Share[] calldata shares) external {
        if (counts.length != 0) revert AlreadyTallied();
        (int256[] memory factors, uint256 scale) = lagrange(numbersOf(shares));
        // The counts add up to at most `voters`, so each one is a digit, and only one list of counts has these messages.
        uint256 sum = 0;
        for (uint256 i = 0; i < claimed.length; ++i) {
            sum += claimed[i];
        }
        if (claimed.length != options || sum != ballots) revert WrongCounts();
        for (uint256 k = 0; k < 2; ++k) {
            // With the vote's secret key x, the total (A, B) of the message m has B - m G = x A. The shares give scale * x A.
            BabyJubjub.Point memory mask = BabyJubjub.point(BabyJubjub.GX, BabyJubjub.GY).times(message(claimed, k));
            mask.negate();
            mask.add(BabyJubjub.point(totals[4 * k + 2], totals[4 * k + 3]));
            if (!mask.times(scale).equals(combine(shares, factors, k))) revert WrongCounts();
        }
        counts = claimed;
        emit Result(claimed);
        recordEvent(abi.encode(claimed));
    }

    /// Returns the number of votes for each option, or an empty list before `tally`.
    function result() external view returns (uint256[] memory) {
        return counts;
    }

    /// Returns the number that makes all proofs invalid in every other vote.
    function scope() public view returns (uint256 value) {
        bytes32 hash = subject;
        assembly ("memory-safe") {
            let data := mload(0x40)
            mstore(data, chainid())
            mstore(add(data, 32), address())
            mstore(add(data, 64), hash)
            value := mod(keccak256(data, 96), GROUP_ORDER)
        }
    }

    /// A Groth16 proof has eight words. As `bytes`, it would cost more gas in each call and event.
    function verify(IVerifier verifier, uint256[8] calldata proof, uint256 commitment, uint256[] memory words) private view {
        bytes calldata encoded;
        assembly ("memory-safe") {
            encoded.offset := proof
            encoded.length := 256
        }
        Payload.verify(verifier, encoded, commitment, words);
    }

    function contextOf(uint8 number, Step step) private view returns (uint256) {
        return addmod(scope(), uint256(number) << 8 | uint256(step), GROUP_ORDER);
    }

    /// Moves the sender from the previous step to `step`, and returns its number and its previous digest.
    function advance(Step step, bytes32 digest) private returns (uint8 number, bytes30 previous) {
        Trustee storage trustee = trustees[msg.sender];
        (number, previous) = (trustee.number, trustee.digest);
        unchecked {
            if (uint256(trustee.step) + 1 != uint256(step)) revert NotTrusteesTurn();
        }
        (trustee.step, trustee.digest) = (step, bytes30(digest));
    }

    function coefficient(uint256 index) private view returns (BabyJubjub.Point memory) {
        return BabyJubjub.point(coefficients[index][0], coefficients[index][1]);
    }

    /// Adds four points, and divides all sums by their z with one inversion.
    function addToTotals(uint256[8] calldata ciphertexts) private {
        unchecked {
            BabyJubjub.Point[4] memory sums;
            uint256[4] memory earlier;
            uint256 product = 1;
            for (uint256 i = 0; i < 4; ++i) {
                BabyJubjub.Point memory sum = sums[i];
                (sum.x, sum.y, sum.z) = (totals[2 * i], totals[2 * i + 1], 1);
                sum.add(BabyJubjub.Point(ciphertexts[2 * i], ciphertexts[2 * i + 1], 1));
                earlier[i] = product;
                product = mulmod(product, sum.z, GROUP_ORDER);
            }
            uint256 inverse = BabyJubjub.inverse(product);
            for (uint256 i = 4; i-- > 0;) {
                BabyJubjub.Point memory sum = sums[i];
                uint256 factor = mulmod(inverse, earlier[i], GROUP_ORDER);
                inverse = mulmod(inverse, sum.z, GROUP_ORDER);
                totals[2 * i] = mulmod(sum.x, factor, GROUP_ORDER);
                totals[2 * i + 1] = mulmod(sum.y, factor, GROUP_ORDER);
            }
        }
    }

    /// Checks that the shares were published by different trustees, and returns the numbers of these trustees.
    function numbersOf(Share[] calldata shares) private view returns (int256[] memory numbers) {
        if (shares.length != threshold) revert WrongShares();
        numbers = new int256[](threshold);
        for (uint256 i = 0; i < threshold; ++i) {
            Trustee memory trustee = trustees[shares[i].trustee];
            if (trustee.step != Step.Shared || trustee.digest != bytes30(keccak256(abi.encode(shares[i].points)))) revert WrongShares();
            numbers[i] = int8(trustee.number);
            if (i > 0 && numbers[i] <= numbers[i - 1]) revert WrongShares();
        }
    }

    /// Returns Lagrange's factors for the value at 0, each times `scale`. With the scale (n - 1)! they are small integers.
    function lagrange(int256[] memory numbers) private view returns (int256[] memory factors, uint256 scale) {
        scale = 1;
        for (uint256 i = 2; i < trusteeCount; ++i) {
            scale *= i;
        }
        factors = new int256[](numbers.length);
        for (uint256 i = 0; i < numbers.length; ++i) {
            (int256 dividend, int256 divisor) = (int256(scale), 1);
            for (uint256 j = 0; j < numbers.length; ++j) {
                if (j != i) (dividend, divisor) = (dividend * numbers[j], divisor * (numbers[j] - numbers[i]));
            }
            factors[i] = dividend / divisor;
        }
    }

    function combine(Share[] calldata shares, int256[] memory factors, uint256 k) private pure returns (BabyJubjub.Point memory sum) {
        sum = BabyJubjub.point(0, 1);
        for (uint256 i = 0; i < factors.length; ++i) {
            BabyJubjub.Point memory term = BabyJubjub.point(shares[i].points[2 * k], shares[i].points[2 * k + 1]);
            if (factors[i] < 0) term.negate();
            sum.add(term.times(uint256(factors[i] < 0 ? -factors[i] : factors[i])));
        }
    }

    /// Returns the sum of the messages in ciphertext `k` of all ballots.
    function message(uint256[] calldata claimed, uint256 k) private view returns (uint256 sum) {
        for (uint256 option = k; option < options - 1; option += 2) {
            sum += claimed[option] * (voters + 1) ** (option / 2);
        }
    }
}
