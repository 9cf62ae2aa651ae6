//! The hosted zones of alias targets, which AWS fixes for each service and region.
//! <https://docs.aws.amazon.com/Route53/latest/APIReference/API_AliasTarget.html>

pub(super) const CLOUDFRONT: &str = "Z2FDTNDATAQYW2";
const GLOBAL_ACCELERATOR: &str = "Z2BJ6XQ5FK7U4H";

/// For each region: its name, the zone of its Application and Classic Load Balancers, and the zone of its Network Load
/// Balancers. <https://docs.aws.amazon.com/general/latest/gr/elb.html>
const LOAD_BALANCER_ZONES: &[[&str; 3]] = &[
    ["af-south-1", "Z268VQBMOI5EKX", "Z203XCE67M25HM"],
    ["ap-east-1", "Z3DQVH9N71FHZ0", "Z12Y7K3UBGUAD1"],
    ["ap-east-2", "Z02789141MW7T1WBU19PO", "Z09176273OC2HWIAUNYW"],
    ["ap-northeast-1", "Z14GRHDCWA56QT", "Z31USIVHYNEOWT"],
    ["ap-northeast-2", "ZWKZPGTI48KDX", "ZIBE1TIR4HY56"],
    ["ap-northeast-3", "Z5LXEXXYW11ES", "Z1GWIQ4HH19I5X"],
    ["ap-south-1", "ZP97RAFLXTNZK", "ZVDDRBQ08TROA"],
    ["ap-south-2", "Z0173938T07WNTVAEPZN", "Z0711778386UTO08407HT"],
    ["ap-southeast-1", "Z1LMS91P8CMLE5", "ZKVM4W9LS7TM"],
    ["ap-southeast-2", "Z1GM3OXH4ZPM65", "ZCT6FZBF4DROD"],
    ["ap-southeast-3", "Z08888821HLRG5A9ZRTER", "Z01971771FYVNCOVWJU1G"],
    ["ap-southeast-4", "Z09517862IB2WZLPXG76F", "Z01156963G8MIIL7X90IV"],
    ["ap-southeast-5", "Z06010284QMVVW7WO5J", "Z026317210H9ACVTRO6FB"],
    ["ap-southeast-6", "Z023301818UFJ50CIO0MV", "Z01392953RKV2Q3RBP0KU"],
    ["ap-southeast-7", "Z0390008CMBRTHFGWBCB", "Z054363131YWATEMWRG5L"],
    ["ca-central-1", "ZQSVJUPU6J1EY", "Z2EPGBW3API2WT"],
    ["ca-west-1", "Z06473681N0SF6OS049SD", "Z02754302KBB00W2LKWZ9"],
    ["cn-north-1", "Z1GDH35T77C1KE", "Z3QFB96KMJ7ED6"],
    ["cn-northwest-1", "ZM7IZAIOVVDZF", "ZQEIKTCZ8352D"],
    ["eu-central-1", "Z215JYRZR1TBD5", "Z3F0SRJ5LGBH90"],
    ["eu-central-2", "Z06391101F2ZOEP8P5EB3", "Z02239872DOALSIDCX66S"],
    ["eu-north-1", "Z23TAZ6LKFMNIO", "Z1UDT6IFJ4EJM"],
    ["eu-south-1", "Z3ULH7SSC9OV64", "Z23146JA1KNAFP"],
    ["eu-south-2", "Z0956581394HF5D5LXGAP", "Z1011216NVTVYADP1SSV"],
    ["eu-west-1", "Z32O12XQLNTSW2", "Z2IFOLAFXWLO4F"],
    ["eu-west-2", "ZHURV8PSTC4K8", "ZD4D7Y8KGAS4G"],
    ["eu-west-3", "Z3Q77PNBQS71R4", "Z1CMS0P5QUZ6D5"],
    ["il-central-1", "Z09170902867EHPV2DABU", "Z0313266YDI6ZRHTGQY4"],
    ["me-central-1", "Z08230872XQRWHG2XF6I", "Z00282643NTTLPANJJG2P"],
    ["me-south-1", "ZS929ML54UICD", "Z3QSRYVP46NYYV"],
    ["mx-central-1", "Z023552324OKD1BB28BH5", "Z02031231H3ID6HYJ9A7U"],
    ["sa-east-1", "Z2P70J7HTTTPLU", "ZTK26PT1VY4CU"],
    ["us-east-1", "Z35SXDOTRQ7X7K", "Z26RNL4JYFTOTI"],
    ["us-east-2", "Z3AADJGX6KTTL2", "ZLMOA37VPKANP"],
    ["us-gov-east-1", "Z166TLBEWOO7G0", "Z1ZSMQQ6Q24QQ8"],
    ["us-gov-west-1", "Z33AYJ8TM3BH4J", "ZMG1MZ2THAWF1"],
    ["us-west-1", "Z368ELLRRE2KJ0", "Z24FKFUX50B4VW"],
    ["us-west-2", "Z1H1FL5HABSF5", "Z18D5FSROUN65G"],
];

/// Returns the AWS region that was probably meant. A name made of known words may be a new region, and gets `None`.
#[doc(hidden)]
pub fn misspelled_region(name: &str) -> Option<&'static str> {
    let regions = || LOAD_BALANCER_ZONES.iter().map(|row| row[0]);
    let is_known =
        |word: &str| word.parse::<u8>().is_ok() || regions().any(|region| region.split('-').any(|own| own == word));
    // The first word is a country or a continent, and AWS adds more of those.
    if name.split('-').count() > 2 && name.split('-').skip(1).all(is_known) {
        return None;
    }
    let distances = regions().map(|region| (strsim::damerau_levenshtein(name, region), region));
    distances.filter(|(distance, _)| *distance <= 2).min().map(|(_, region)| region)
}

/// Infers a target's hosted zone from its name, if possible.
pub(super) fn infer(target: &str) -> Option<&'static str> {
    let name = target.trim_end_matches('.').to_ascii_lowercase();
    let row = |region: &str| LOAD_BALANCER_ZONES.iter().find(|row| row[0] == region);
    match name.trim_end_matches(".cn").split('.').collect::<Vec<_>>()[..] {
        [.., "cloudfront", "net"] => Some(CLOUDFRONT),
        [.., "awsglobalaccelerator", "com"] => Some(GLOBAL_ACCELERATOR),
        [.., region, "elb", "amazonaws", "com"] => Some(row(region)?[1]),
        [.., "elb", region, "amazonaws", "com"] => Some(row(region)?[2]),
        _ => None,
    }
}

/// Returns the zone to use. A configured zone wins, unless it is known to belong to another service or region.
pub(super) fn resolve<'z>(target: &str, configured: Option<&'z str>) -> Option<&'z str> {
    let is_known = |zone: &str| {
        LOAD_BALANCER_ZONES.iter().flatten().chain(&[CLOUDFRONT, GLOBAL_ACCELERATOR]).any(|known| *known == zone)
    };
    configured.filter(|zone| !is_known(zone)).or(infer(target)).or(configured)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn infers_zone_from_target_name() {
        for (target, configured, zone) in [
            ("dualstack.A-1.us-west-2.elb.amazonaws.com.", None, Some("Z1H1FL5HABSF5")),
            ("a-1.elb.us-west-2.amazonaws.com", Some("Z35SXDOTRQ7X7K"), Some("Z18D5FSROUN65G")),
            ("a-1.cn-north-1.elb.amazonaws.com.cn", None, Some("Z1GDH35T77C1KE")),
            ("a-1.us-west-2.elb.amazonaws.com", Some("ZNEW"), Some("ZNEW")),
            ("a-1.xx-new-1.elb.amazonaws.com", None, None),
        ] {
            assert_eq!(resolve(target, configured), zone, "{target}");
        }
    }
}
