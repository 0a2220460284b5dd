//! Regions, and sets of them.

use std::fmt;
use std::str::FromStr;

use ark_bn254::Fr;
use ark_ff::{BigInt, BigInteger, PrimeField};

/// Maximum number of regions: a set of them is one field element.
pub const MAX_REGIONS: usize = 253;

/// The codes of ISO 3166-1, and XK for Kosovo. Credentials contain the position of their code, so
/// only ever append to this list.
const CODES: &str = "\
    AD AE AF AG AI AL AM AO AQ AR AS AT AU AW AX AZ BA BB BD BE BF BG BH BI BJ BL BM BN BO BQ BR BS BT BV BW BY BZ CA CC CD \
    CF CG CH CI CK CL CM CN CO CR CU CV CW CX CY CZ DE DJ DK DM DO DZ EC EE EG EH ER ES ET FI FJ FK FM FO FR GA GB GD GE GF \
    GG GH GI GL GM GN GP GQ GR GS GT GU GW GY HK HM HN HR HT HU ID IE IL IM IN IO IQ IR IS IT JE JM JO JP KE KG KH KI KM KN \
    KP KR KW KY KZ LA LB LC LI LK LR LS LT LU LV LY MA MC MD ME MF MG MH MK ML MM MN MO MP MQ MR MS MT MU MV MW MX MY MZ NA \
    NC NE NF NG NI NL NO NP NR NU NZ OM PA PE PF PG PH PK PL PM PN PR PS PT PW PY QA RE RO RS RU RW SA SB SC SD SE SG SH SI \
    SJ SK SL SM SN SO SR SS ST SV SX SY SZ TC TD TF TG TH TJ TK TL TM TN TO TR TT TV TW TZ UA UG UM US UY UZ VA VC VE VG VI \
    VN VU WF WS YE YT ZA ZM ZW XK";

const EUROPEAN_UNION: &str =
    "AT,BE,BG,CY,CZ,DE,DK,EE,ES,FI,FR,GR,HR,HU,IE,IT,LT,LU,LV,MT,NL,PL,PT,RO,SE,SI,SK";

/// The number of a region.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Region(pub u8);

/// A set of regions that is not empty. Bit i of its number says whether it contains region i.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Regions(BigInt<4>);

/// The error for an unknown code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected a country code of ISO 3166-1, such as DE or GB")]
pub struct RegionError;

impl FromStr for Region {
    type Err = RegionError;

    fn from_str(text: &str) -> Result<Self, RegionError> {
        let mut codes = (0..).map(Self).zip(CODES.split(' '));
        let found = codes.find(|(_, code)| code.eq_ignore_ascii_case(text));
        found.map(|(region, _)| region).ok_or(RegionError)
    }
}

impl Regions {
    /// Returns the set of all known regions.
    #[must_use]
    pub fn all() -> Self {
        Self(BigInt::from_bits_le(&vec![true; CODES.split(' ').count()]))
    }

    /// Reads the result of [`Self::number`]. Returns `None` if the set is empty or contains an
    /// unknown region.
    #[must_use]
    pub fn from_number(number: Fr) -> Option<Self> {
        let bits = number.into_bigint();
        // The known regions are the lowest bits, so any other bit makes the number larger.
        (!bits.is_zero() && bits <= Self::all().0).then_some(Self(bits))
    }

    /// Returns the set as a public input.
    #[must_use]
    pub fn number(self) -> Fr {
        Fr::new(self.0)
    }

    /// Returns the regions that are in both sets, or `None` if there is none.
    #[must_use]
    pub fn intersection(self, other: Self) -> Option<Self> {
        Self::from_number(Fr::new(self.0 & other.0))
    }

    /// Returns whether the set contains `region`.
    #[must_use]
    pub fn contains(self, region: Region) -> bool {
        self.0.get_bit(region.0.into())
    }

    fn codes(self) -> Vec<&'static str> {
        let codes = CODES.split(' ').enumerate();
        let contained = codes.filter(|(index, _)| self.0.get_bit(*index));
        contained.map(|(_, code)| code).collect()
    }
}

/// Reads codes that are separated by commas. `EU` stands for the 27 members of the European Union,
/// and `any` for all regions.
impl FromStr for Regions {
    type Err = RegionError;

    fn from_str(text: &str) -> Result<Self, RegionError> {
        let mut bits = BigInt::zero();
        for code in text.split(',').map(str::trim) {
            bits |= match code.to_ascii_uppercase().as_str() {
                "ANY" => Self::all().0,
                "EU" => EUROPEAN_UNION.parse::<Self>()?.0,
                _ => BigInt::one() << code.parse::<Region>()?.0.into(),
            };
        }
        Ok(Self(bits))
    }
}

impl fmt::Display for Regions {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::all() {
            return write!(out, "any region");
        }

        let mut names = self.codes();
        let union = Vec::from_iter(EUROPEAN_UNION.split(','));
        if union.iter().all(|member| names.contains(member)) {
            names.retain(|code| !union.contains(code));
            names.insert(0, "the EU");
        }

        match names.split_last() {
            Some((last, others @ [_, ..])) => write!(out, "{} or {last}", others.join(", ")),
            _ => write!(out, "{}", names.concat()),
        }
    }
}
