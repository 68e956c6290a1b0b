//! The protobuf wire format, read without a schema.

/// A field's value in the protobuf wire format.
#[derive(Clone, Copy)]
pub(super) enum WireValue<'a> {
    Number(u64),
    /// A number of 32 or 64 bits, little-endian.
    Fixed(&'a [u8]),
    /// A string, bytes or a message; the format does not say which.
    Bytes(&'a [u8]),
}

fn varint(rest: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *rest.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Splits a message into its fields; `None` if the bytes are not a message.
pub(super) fn message(mut rest: &[u8]) -> Option<Vec<(u64, WireValue<'_>)>> {
    let mut fields = Vec::new();
    while !rest.is_empty() {
        let tag = varint(&mut rest).filter(|tag| tag >> 3 != 0)?;
        let value = match tag & 7 {
            0 => WireValue::Number(varint(&mut rest)?),
            1 => WireValue::Fixed(rest.split_off(..8)?),
            2 => {
                let length = usize::try_from(varint(&mut rest)?).ok()?;
                WireValue::Bytes(rest.split_off(..length)?)
            }
            5 => WireValue::Fixed(rest.split_off(..4)?),
            _ => return None,
        };
        fields.push((tag >> 3, value));
    }
    Some(fields)
}

/// Returns the bytes at a path of field numbers.
pub(super) fn bytes_at<'a>(bytes: &'a [u8], path: &[u64]) -> Option<&'a [u8]> {
    path.iter().try_fold(bytes, |bytes, wanted| {
        message(bytes)?.into_iter().find_map(|field| match field {
            (number, WireValue::Bytes(inner)) if number == *wanted => Some(inner),
            _ => None,
        })
    })
}
