//! Creates log lines and expressions. Every hundredth line matches one of the expressions.

pub const RULES: usize = 500;

/// Returns a word for a number. The word contains no digits.
pub fn word(number: usize) -> String {
    let letter = |number: usize| char::from(b'a' + (number % 26) as u8);
    [letter(number / 676), letter(number / 26), letter(number)].iter().collect()
}

pub fn pattern(rule: usize) -> String {
    format!(r"worker {}ix failed after (\d+) ms in (\S+)", word(rule))
}

pub fn message(line: usize) -> String {
    match line % 100 {
        0 => format!("worker {}ix failed after {} ms in shop", word(line / 100 % RULES), line % 977),
        1..30 => {
            format!("GET /api/v1/orders/{} took {} ms for customer {}", line * 7, line % 83, line % 9973)
        }
        30..60 => format!("order {} placed with {} items by session {:x}", line, line % 9, line * 31),
        _ => format!("cache hit for product {} in region eu-west-{}", line % 99_991, line % 3),
    }
}

/// Returns a message of 8 to 11 words that vary freely, such as a search query.
pub fn free_text(line: usize) -> String {
    let mix = |place: usize| (line * 12 + place).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
    (0..8 + line % 4).map(|place| word(mix(place).wrapping_mul(mix(place + 1)) >> 20) + "ing ").collect()
}
