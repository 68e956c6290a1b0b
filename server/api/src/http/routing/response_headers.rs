//! Descriptions of response headers for `/openapi.json`.

use super::parameters::ParameterType::{Level, Number, Switch, Text};
use super::parameters::{Parameter, header};

/// Response headers of reads and writes of the replicated state.
pub(super) const FRESHNESS: &[Parameter] = &[
    header(
        "Conclave-Revision",
        Number,
        "Revision of the state that the answer reflects.",
    ),
    header(
        "Conclave-Consistency",
        Level,
        "The read level that was applied.",
    ),
    header(
        "Conclave-Last-Contact",
        Number,
        "Upper bound on the age of the state, in milliseconds.",
    ),
    header(
        "Conclave-Served-By",
        Text,
        "Name of the node whose state was used.",
    ),
    header(
        "Conclave-Leader",
        Text,
        "Name of the leader, if one is known.",
    ),
    header(
        "Conclave-Request-Id",
        Text,
        "Id of a write, for `/api/requests/{id}`.",
    ),
    header(
        "Conclave-Replayed",
        Switch,
        "The write was a retry, and this is the original outcome.",
    ),
    header("ETag", Text, "Revision of the key, in quotes."),
];

/// Response headers of multi-master keys.
pub(super) const MULTI_VALUES: &[Parameter] = &[
    header(
        "Conclave-Context",
        Text,
        "Identifies the values in this response. Send it with a write to replace them.",
    ),
    header(
        "Conclave-Values",
        Number,
        "Number of different values of the key.",
    ),
    header(
        "Conclave-Peers",
        Text,
        "`1/2`: this node is up to date with 1 of the 2 other members.",
    ),
];
