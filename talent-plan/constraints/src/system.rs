//! The files `.r1cs` and `.wtns`. Their formats are in `docs/zk/file-formats.md`.

use std::collections::HashSet;
use std::ops::Range;

use crate::Element;

/// The size of a field element in bytes.
const ELEMENT_BYTES: usize = 32;
/// The size of the start of a file: four letters, the version and the number of sections.
const FILE_PREFIX_BYTES: usize = 12;
/// The size of the start of a section: its kind and its length.
const SECTION_PREFIX_BYTES: usize = 12;
/// The section with the sizes.
const HEADER: usize = 1;
/// The section with the constraints of a `.r1cs` file, or with the values of a `.wtns` file.
const CONTENT: usize = 2;

/// A wire and its coefficient. Wire 0 is the constant 1.
pub(crate) type Term = (usize, Element);

/// The equation A B = C.
pub(crate) struct Constraint {
    /// The sums A, B and C.
    pub(crate) sums: [Vec<Term>; 3],
    /// The wires of the sums, each once, without wire 0.
    pub(crate) wires: Vec<usize>,
}

/// The use of a wire, in the order in which a search guesses values. A bit comes first, because it
/// cannot make up for a guess in another wire.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    /// A constraint allows only 0 and 1.
    Bit,
    /// The wire is added up like a bit, but may have other values.
    Digit,
    Other,
}

/// A rank-1 constraint system. A *witness* has one value for each wire.
pub struct System {
    /// The wires of the public inputs and of the outputs.
    pub public: Range<usize>,
    /// The wires of the private inputs.
    pub private: Range<usize>,
    pub(crate) constraints: Vec<Constraint>,
    /// For each wire, the numbers of the constraints that contain it.
    pub(crate) uses: Vec<Vec<usize>>,
    /// For each wire, what the constraints use it for.
    pub(crate) roles: Vec<Role>,
}

impl System {
    /// Reads a `.r1cs` file. Returns `None` if it is damaged.
    pub fn read(file: &[u8]) -> Option<Self> {
        // The counts follow the size of an element and the prime.
        let mut header = file.get(section(file, HEADER)?)?.get(4 + ELEMENT_BYTES..)?;
        let [wires, outputs, public, private] = [(); 4].map(|()| take_integer::<4>(&mut header));
        // A damaged count must not cause a huge allocation.
        let wires = wires?.min(file.len());
        let end = 1 + outputs? + public?;

        let mut system = Self {
            public: 1..end,
            private: end..end + private?,
            constraints: Vec::new(),
            uses: vec![Vec::new(); wires],
            roles: vec![Role::Other; wires],
        };

        let mut rest = file.get(section(file, CONTENT)?)?;
        while !rest.is_empty() {
            let constraint = Constraint::take(&mut rest)?;
            for &wire in &constraint.wires {
                system.uses.get_mut(wire)?.push(system.constraints.len());
            }
            for (wire, role) in constraint.roles() {
                system.roles[wire] = system.roles[wire].min(role);
            }
            system.constraints.push(constraint);
        }

        system.mark_copies_of_bits();
        (system.private.end <= wires).then_some(system)
    }

    /// Returns true if `witness` has the right length, and satisfies all constraints.
    pub fn accepts(&self, witness: &[Element]) -> bool {
        let mut constraints = self.constraints.iter();
        witness.len() == self.uses.len()
            && witness[0] == Element::ONE
            && constraints.all(|constraint| constraint.holds(|wire| witness[wire]))
    }

    /// Returns true if a constraint contains `wire`.
    pub fn uses(&self, wire: usize) -> bool {
        !self.uses[wire].is_empty()
    }

    /// Returns the number of constraints that multiply wires. A compiler can remove the others.
    pub fn products(&self) -> usize {
        self.constraints
            .iter()
            .filter(|constraint| constraint.is_product())
            .count()
    }

    /// Returns true if `wire` is used, but only as a part of A or B in products.
    pub(crate) fn is_only_factor(&self, wire: usize) -> bool {
        self.uses(wire)
            && self.uses[wire].iter().all(|&number| {
                let constraint = &self.constraints[number];
                let [_, _, result] = &constraint.sums;
                constraint.is_product() && result.iter().all(|&(other, _)| other != wire)
            })
    }

    /// Marks the wires that are equal to a bit. Circom copies each value that enters a template.
    fn mark_copies_of_bits(&mut self) {
        let wires = 0..self.roles.len();
        let mut pending = Vec::from_iter(wires.filter(|&wire| self.roles[wire] == Role::Bit));
        while let Some(bit) = pending.pop() {
            for &number in &self.uses[bit] {
                let constraint = &self.constraints[number];
                if !constraint.is_copy() {
                    continue;
                }

                for &wire in &constraint.wires {
                    if self.roles[wire] != Role::Bit {
                        self.roles[wire] = Role::Bit;
                        pending.push(wire);
                    }
                }
            }
        }
    }
}

impl Constraint {
    /// Removes one constraint from the start of `bytes`.
    fn take(bytes: &mut &[u8]) -> Option<Self> {
        let mut sums = <[Vec<Term>; 3]>::default();
        for sum in &mut sums {
            for _ in 0..take_integer::<4>(bytes)? {
                let wire = take_integer::<4>(bytes)?;
                let coefficient = Element::from_bytes(bytes.split_off(..ELEMENT_BYTES)?)?;
                sum.push((wire, coefficient));
            }
            sum.retain(|&(_, coefficient)| coefficient != Element::ZERO);
        }

        let wires = sums.iter().flatten().map(|&(wire, _)| wire);
        let mut wires: Vec<_> = wires.filter(|&wire| wire != 0).collect();
        wires.sort_unstable();
        wires.dedup();
        Some(Self { sums, wires })
    }

    fn holds(&self, value: impl Fn(usize) -> Element) -> bool {
        let add = |sum, &(wire, coefficient): &Term| sum + coefficient * value(wire);
        let evaluate = |sum: &Vec<Term>| sum.iter().fold(Element::ZERO, add);
        let [a, b, c] = self.sums.each_ref().map(evaluate);
        a * b == c
    }

    fn is_product(&self) -> bool {
        let has_wire = |sum: &Vec<Term>| sum.iter().any(|&(wire, _)| wire != 0);
        self.sums[..2].iter().all(has_wire)
    }

    /// Returns the wires that this constraint makes bits, or adds up like bits.
    fn roles(&self) -> Vec<(usize, Role)> {
        if self.allows_only_bits() {
            return vec![(self.wires[0], Role::Bit)];
        }

        if self.is_product() {
            return Vec::new();
        }

        // A wire counts as a digit if another term has twice its coefficient, as in x + 2y + 4z.
        let terms = self.sums.iter().flatten().copied();
        let coefficients: HashSet<_> = terms.clone().map(|(_, coefficient)| coefficient).collect();
        terms
            .filter(|&(_, coefficient)| coefficients.contains(&(coefficient + coefficient)))
            .map(|(wire, _)| (wire, Role::Digit))
            .collect()
    }

    /// Returns true for a quadratic equation in one wire, whose solutions are 0 and 1.
    fn allows_only_bits(&self) -> bool {
        self.wires.len() == 1 && self.is_product() && self.holds_for_equal_bits()
    }

    /// Returns true for the equation x = y.
    fn is_copy(&self) -> bool {
        self.wires.len() == 2 && !self.is_product() && self.holds_for_equal_bits()
    }

    /// Returns true if the constraint holds when all its wires are 0, and when all are 1.
    fn holds_for_equal_bits(&self) -> bool {
        let allows = |bit| self.holds(|wire| if wire == 0 { Element::ONE } else { bit });
        allows(Element::ZERO) && allows(Element::ONE)
    }
}

/// Returns the values of a `.wtns` file, or `None` if it is damaged.
pub fn read_witness(file: &[u8]) -> Option<Vec<Element>> {
    let values = file.get(section(file, CONTENT)?)?.chunks(ELEMENT_BYTES);
    values.map(Element::from_bytes).collect()
}

/// Returns the `.wtns` file `file` with other values, or `None` if it is damaged.
pub fn replace_witness(file: &[u8], witness: &[Element]) -> Option<Vec<u8>> {
    let Range { start, end } = section(file, CONTENT)?;
    let values = Vec::from_iter(witness.iter().flat_map(|value| value.to_bytes()));
    Some([file.get(..start)?, &values, file.get(end..)?].concat())
}

/// Returns the position of the section of the kind `wanted`, without its prefix.
fn section(file: &[u8], wanted: usize) -> Option<Range<usize>> {
    let mut start = FILE_PREFIX_BYTES;
    loop {
        let mut header = file.get(start..)?;
        let kind = take_integer::<4>(&mut header)?;
        let end = take_integer::<8>(&mut header)?.checked_add(start + SECTION_PREFIX_BYTES)?;
        if kind == wanted {
            return Some(start + SECTION_PREFIX_BYTES..end);
        }
        start = end;
    }
}

/// Removes a little-endian integer from the start of `bytes`.
fn take_integer<const BYTES: usize>(bytes: &mut &[u8]) -> Option<usize> {
    let mut integer = [0; 8];
    integer[..BYTES].copy_from_slice(bytes.split_off(..BYTES)?);
    u64::from_le_bytes(integer).try_into().ok()
}
