fn main() {
    pkg_config::probe_library("sqlite-quorum").expect("sqlite-quorum must be installed");
}
