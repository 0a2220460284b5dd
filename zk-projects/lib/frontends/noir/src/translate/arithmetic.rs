//! Translates the opcode `AssertZero`, which says that a polynomial of degree 2 is 0.

use std::collections::BTreeMap;

use acir::FieldElement;
use acir::native_types::{Expression, Witness};
use ark_bn254::Fr;
use ark_ff::{Field, Zero};

use super::Frame;
use crate::builder::Sum;

impl Frame<'_, '_> {
    /// Costs one constraint for each group of products with the same first factor. An equation
    /// without products costs one constraint, or none if it defines a witness.
    pub(super) fn assert_zero(&mut self, expression: &Expression<FieldElement>) {
        // a*x + a*y = a * (x + y)
        let mut groups: BTreeMap<Witness, Sum> = BTreeMap::new();
        for (coefficient, first, second) in &expression.mul_terms {
            let term = self.sum(*second) * coefficient.into_repr();
            let group = groups.entry(*first).or_default();
            *group = &*group + &term;
        }
        let mut parts = vec![Sum::constant(expression.q_c.into_repr())];
        let mut products = Vec::new();
        for (first, second) in groups {
            let first = self.sum(first);
            if first.as_constant().is_some() || second.as_constant().is_some() {
                parts.push(self.builder().multiply(&first, &second));
            } else {
                products.push((first, second));
            }
        }

        let mut linear: BTreeMap<Witness, Fr> = BTreeMap::new();
        for (coefficient, witness) in &expression.linear_combinations {
            *linear.entry(*witness).or_default() += coefficient.into_repr();
        }
        linear.retain(|_, coefficient| !coefficient.is_zero());
        // Without products, solve the equation for a witness that no opcode has used yet.
        let mut unused = linear.keys().filter(|w| !self.witnesses.contains_key(w));
        let defined = unused.next_back().copied().filter(|_| products.is_empty());
        let defined = defined.and_then(|witness| linear.remove_entry(&witness));
        for (witness, coefficient) in linear {
            parts.push(self.sum(witness) * coefficient);
        }

        // One product fits into the final constraint. Each other one needs a wire.
        let last = products.pop();
        for (first, second) in products {
            parts.push(self.builder().multiply(&first, &second));
        }
        let rest = -Sum::total(&parts);
        match (last, defined) {
            (Some((first, second)), _) => self.builder().enforce(&first, &second, &rest),
            (None, Some((witness, coefficient))) => {
                let inverse = coefficient.inverse().expect("zeros were removed");
                self.assign(witness, rest * inverse);
            }
            (None, None) => self.builder().enforce_zero(&rest),
        }
    }
}
