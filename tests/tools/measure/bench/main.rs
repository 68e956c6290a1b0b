//! The `conclave-bench` program.

fn main() -> anyhow::Result<()> {
    #[cfg(target_os = "linux")]
    return conclave_benchmarks::main();
    #[cfg(not(target_os = "linux"))]
    anyhow::bail!("the benchmarks need Linux");
}
