#!/usr/bin/env bash
# The compiler of workspace crates in `cargo xtask test`: clippy's driver, which also lints.
# It needs bash: dash drops variables such as `CARGO_BIN_EXE_conclave-contender`.
#
# Unit tests stay unoptimised, because optimising them takes longer than running them.
# A cargo profile cannot give a library and its unit tests different levels.
case " $* " in
*/src/lib.rs\ *\ --test\ *) set -- "$@" -Copt-level=0 ;;
esac
exec "$CONCLAVE_CLIPPY_DRIVER" "$@"
