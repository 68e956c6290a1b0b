#!/usr/bin/env bash
# The compiler wrapper of the simulation, which needs tokio's unstable `RngSeed`. In RUSTFLAGS, this
# flag would recompile every dependency.
case " $* " in
*" --crate-name tokio "*) set -- "$@" --cfg tokio_unstable ;;
esac
exec "$@"
