// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {GROUP_ORDER, IVerifier, requireVerifier} from "./IVerifier.sol";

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

    IVerifier public immutable verifier;
    mapping(bytes32 name => User) public users;

    constructor(IVerifier verifier_) {
        requireVerifier(verifier_, 2);
        verifier = verifier_;
    }

    /// Takes a name, which the first to ask gets. Commitments are never 0.
    function register(bytes32 user, uint256 commitment) external {
        if (users[user].commitment != 0) revert UserTaken();
        store(user, commitment);
    }

    /// Proves knowledge of the password for an action of the sender's choice. If the sender is a contract, the action must be a hash of
    /// everything that this contract will do, including the account that called it.
    function login(bytes calldata proof, bytes32 user, bytes32 action, uint256 expiry) external {
        uint256 nonce = authenticate(proof, user, Purpose.Login, action, expiry);
        emit LoggedIn(user, msg.sender, action, nonce);
    }

    /// Replaces the commitment.
    function change(bytes calldata proof, bytes32 user, uint256 commitment, uint256 expiry) external {
        authenticate(proof, user, Purpose.Change, bytes32(commitment), expiry);
        store(user, commitment);
    }

    /// The second public input of the user's next proof. For `change`, the action is the new commitment.
    function contextOf(bytes32 user, Purpose purpose, bytes32 action, uint256 expiry, address sender) public view returns (uint256) {
        bytes memory bound = abi.encode(block.chainid, address(this), user, users[user].nonce, expiry, purpose, action, sender);
        return uint256(keccak256(bound)) % GROUP_ORDER;
    }

    function authenticate(bytes calldata proof, bytes32 user, Purpose purpose, bytes32 action, uint256 expiry)
        private
        returns (uint256 nonce)
    {
        User storage stored = users[user];
        if (stored.commitment == 0) revert UnknownUser();
        if (block.timestamp > expiry) revert Expired();
        uint256 context = contextOf(user, purpose, action, expiry, msg.sender);
        nonce = stored.nonce;
        stored.nonce = nonce + 1;
        uint256[] memory inputs = new uint256[](2);
        inputs[0] = stored.commitment;
        inputs[1] = context;
        verifier.verify(proof, inputs);
    }

    function store(bytes32 user, uint256 commitment) private {
        if (commitment == 0 || commitment >= GROUP_ORDER) revert NotInField();
        users[user].commitment = commitment;
        emit Registered(user, commitment);
    }
}
