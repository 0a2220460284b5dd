// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {GROUP_ORDER, IVerifier2, requireVerifier} from "./IVerifier.sol";

/// @title Users and the commitments to their passwords; a login is a proof
/// @dev Public inputs of the statement: commitment, context. A proof is good for one nonce of one user, one purpose, one action, one sender, until its
///      expiry, on this contract of this chain: an observer can neither replay it nor send it from another account.
contract Registry {
    /// The user name is already registered.
    error UserTaken();
    /// The user is not registered.
    error UnknownUser();
    /// The number is not a valid field element.
    error NotInField();
    /// The proof has expired.
    error Expired();

    event Registered(bytes32 indexed user, uint256 commitment);
    event LoggedIn(bytes32 indexed user, address indexed sender, bytes32 action, uint256 nonce);

    /// The function that a proof is for. The caller never chooses this value, so a proof for `login` is not valid for `change`.
    enum Purpose {
        Login,
        Change
    }

    struct User {
        uint256 commitment;
        uint256 nonce;
    }

    /// The order of the group; commitments are below it.
    uint256 private constant R = 0x30644e72e131a029b85045b68181585d2833e84879b9709143e1f593f0000001;

    IVerifier2 public immutable verifier;
    mapping(bytes32 name => User) public users;

    constructor(IVerifier2 verifier_) {
        uint256[8] memory proof;
        requireVerifier(address(verifier_), abi.encodeCall(IVerifier2.verify, (proof, GROUP_ORDER, 0)));
        verifier = verifier_;
    }

    /// Takes a name, which the first to ask gets. Commitments are never 0.
    function register(bytes32 user, uint256 commitment) external {
        if (users[user].commitment != 0) revert UserTaken();
        store(user, commitment);
    }

    /// Proves knowledge of the password for an action of the sender's choice. If the sender is a contract, the action must be a hash of
    /// everything that this contract will do, including the account that called it.
    function login(uint256[8] calldata proof, bytes32 user, bytes32 action, uint256 expiry) external {
        uint256 nonce = authenticate(proof, user, Purpose.Login, action, expiry);
        emit LoggedIn(user, msg.sender, action, nonce);
    }

    /// Replaces the commitment.
    function change(uint256[8] calldata proof, bytes32 user, uint256 commitment, uint256 expiry) external {
        authenticate(proof, user, Purpose.Change, bytes32(commitment), expiry);
        store(user, commitment);
    }

    /// The second public input of the user's next proof. For `change`, the action is the new commitment.
    function contextOf(bytes32 user, Purpose purpose, bytes32 action, uint256 expiry, address sender) public view returns (uint256) {
        bytes memory bound = abi.encode(block.chainid, address(this), user, users[user].nonce, expiry, purpose, action, sender);
        return uint256(keccak256(bound)) % R;
    }

    function authenticate(uint256[8] calldata proof, bytes32 user, Purpose purpose, bytes32 action, uint256 expiry)
        private
        returns (uint256 nonce)
    {
        User storage stored = users[user];
        if (stored.commitment == 0) revert UnknownUser();
        if (block.timestamp > expiry) revert Expired();
        uint256 context = contextOf(user, purpose, action, expiry, msg.sender);
        nonce = stored.nonce;
        stored.nonce = nonce + 1;
        verifier.verify(proof, stored.commitment, context);
    }

    function store(bytes32 user, uint256 commitment) private {
        if (commitment == 0 || commitment >= R) revert NotInField();
        users[user].commitment = commitment;
        emit Registered(user, commitment);
    }
}
