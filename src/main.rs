//! The `coreline` binary, which runs [`coreline_cli`].

#[global_allocator]
static ALLOCATOR: coreline_io::CountingAllocator = coreline_io::CountingAllocator;

fn main() -> std::process::ExitCode {
    coreline_cli::main()
}
