//! Geometry of the cluster diagram (the "round table"), in pixels from its top left corner. A seat
//! is a member's position.
//!
//! Seats stand on a circle in the order of the names, the first one at the top, and go clockwise.
//! No seat and no label overlaps another for up to [`MAX_SEATS`] seats.

use std::f64::consts::TAU;

/// Maximum number of seats. A larger cluster is shown as the member list.
pub const MAX_SEATS: usize = 11;
/// Width of the diagram. The page scales it down a little where it has less room.
pub const WIDTH: f64 = 646.0;
/// The centre of the circle, and its radius.
pub const CENTRE: (f64, f64) = (WIDTH / 2.0, 218.0);
pub const RADIUS: f64 = 132.0;
/// Distance between the lines of a label: name, role, and a problem if there is one.
pub const LINE_HEIGHT: f64 = 19.0;

/// Radius of a seat, including the leader's ring and some space.
const SEAT_RADIUS: f64 = 27.0;
/// Height of a line above its baseline, and below it.
const ASCENT: f64 = 13.0;
const DESCENT: f64 = 4.0;

/// The position of one member and its label.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct SeatLayout {
    pub x: f64,
    pub y: f64,
    /// Clockwise from the top, degrees.
    pub angle: f64,
    /// The anchor of the label's first baseline. The label of the top seat grows upwards from here.
    pub label: (f64, f64),
    /// The label's `text-anchor`.
    pub anchor: &'static str,
}

/// The layout of the whole diagram.
#[derive(Debug, Clone, PartialEq)]
pub struct Layout {
    pub height: f64,
    /// The width that every label may take.
    pub room: u32,
    pub seats: Vec<SeatLayout>,
}

impl Layout {
    /// Places `count` seats.
    #[must_use]
    pub fn of(count: usize) -> Self {
        let seats: Vec<SeatLayout> = (0..count).map(|at| seat(at, count)).collect();
        let (mut bottom, mut room) = (CENTRE.1 + RADIUS, CENTRE.0);
        for seat in &seats {
            bottom = bottom.max(seat.label.1 + 2.0 * LINE_HEIGHT);
            room = room.min(WIDTH - seat.label.0);
        }
        Self {
            height: bottom + DESCENT,
            room: room as u32,
            seats,
        }
    }

    /// Returns the line between the edges of two seats as `(x, y, angle, length)`. The angle is in
    /// degrees, clockwise from the x axis.
    #[must_use]
    pub fn chord(&self, from: usize, to: usize) -> Option<(f64, f64, f64, f64)> {
        let (from, to) = (self.seats.get(from)?, self.seats.get(to)?);
        let (dx, dy) = (to.x - from.x, to.y - from.y);
        let whole = dx.hypot(dy);
        let length = whole - 2.0 * SEAT_RADIUS;
        (length > 0.0).then(|| {
            (
                from.x + dx / whole * SEAT_RADIUS,
                from.y + dy / whole * SEAT_RADIUS,
                dy.atan2(dx).to_degrees(),
                length,
            )
        })
    }
}

fn seat(at: usize, count: usize) -> SeatLayout {
    let angle = TAU * at as f64 / count as f64;
    let (sin, cos) = angle.sin_cos();
    let (x, y) = (CENTRE.0 + RADIUS * sin, CENTRE.1 - RADIUS * cos);
    let (outwards, side) = if sin > 0.0 {
        (1.0, "start")
    } else {
        (-1.0, "end")
    };
    let below = y + SEAT_RADIUS + ASCENT + 8.0;
    let (label, anchor) = match (2 * at).abs_diff(count) {
        _ if at == 0 => ((x, y - SEAT_RADIUS - LINE_HEIGHT - 8.0), "middle"),
        0 => ((x, below), "middle"),
        // The two lowest seats have their labels below them, where there is more room.
        1 => ((x - 4.0 * outwards, below), side),
        _ => (
            (
                x + (SEAT_RADIUS + 4.0) * outwards,
                y - DESCENT - LINE_HEIGHT * cos,
            ),
            side,
        ),
    };
    SeatLayout {
        x,
        y,
        angle: angle.to_degrees(),
        label,
        anchor,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Left, top, right, bottom.
    type Rect = (f64, f64, f64, f64);

    /// Returns the box of a label of three lines that takes all of its room.
    fn label(layout: &Layout, at: usize) -> Rect {
        let (seat, room) = (layout.seats[at], f64::from(layout.room));
        let left = match seat.anchor {
            "start" => seat.label.0,
            "middle" => seat.label.0 - room / 2.0,
            _ => seat.label.0 - room,
        };
        let first = seat.label.1 - if at == 0 { LINE_HEIGHT } else { 0.0 };
        (
            left,
            first - ASCENT,
            left + room,
            first + 2.0 * LINE_HEIGHT + DESCENT,
        )
    }

    fn overlap(a: Rect, b: Rect) -> bool {
        a.0 < b.2 && b.0 < a.2 && a.1 < b.3 && b.1 < a.3
    }

    #[test]
    fn no_seat_and_no_label_overlaps_another() {
        for count in 1..=MAX_SEATS {
            let layout = Layout::of(count);
            assert!(layout.room >= 160, "{count} seats: {}", layout.room);
            for (at, seat) in layout.seats.iter().enumerate() {
                let (own, case) = (label(&layout, at), format!("label {at} of {count}"));
                assert!(own.0 >= -0.01 && own.2 <= WIDTH, "{case}");
                assert!(own.1 >= 0.0 && own.3 <= layout.height, "{case}");
                for (with, other) in layout.seats.iter().enumerate() {
                    let ring = (
                        other.x - 22.0,
                        other.y - 22.0,
                        other.x + 22.0,
                        other.y + 22.0,
                    );
                    assert!(!overlap(own, ring), "{case} on seat {with}");
                    if at != with {
                        assert!((seat.x - other.x).hypot(seat.y - other.y) >= 2.0 * SEAT_RADIUS);
                        assert!(!overlap(own, label(&layout, with)), "{case} on {with}");
                    }
                }
            }
        }
    }

    #[test]
    fn the_first_seat_is_at_the_top_and_seats_go_clockwise() {
        let layout = Layout::of(4);
        assert!((layout.seats[0].x - CENTRE.0).abs() < 0.001);
        assert!(layout.seats[0].y < CENTRE.1);
        assert!(layout.seats[1].x > CENTRE.0, "the second is on the right");
        assert_eq!(layout.seats[1].anchor, "start");
    }

    #[test]
    fn a_chord_goes_from_rim_to_rim() {
        let layout = Layout::of(2);
        let (x, y, angle, length) = layout.chord(0, 1).unwrap();
        assert!((x - CENTRE.0).abs() < 0.001);
        assert!((y - (layout.seats[0].y + SEAT_RADIUS)).abs() < 0.001);
        assert!((angle - 90.0).abs() < 0.001, "downwards: {angle}");
        assert!((length - 2.0 * (RADIUS - SEAT_RADIUS)).abs() < 0.001);
        assert_eq!(layout.chord(0, 0), None);
    }
}
