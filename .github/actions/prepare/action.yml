name: Prepare
description: Installs GCC, CMake, Node.js and the package managers that the test scripts use. The scripts install everything else.
runs:
  using: composite
  steps:
    - run: |
        git config --global --add safe.directory '*'
        apt-get install -y -q --no-install-recommends libatomic1
      shell: bash
    - uses: actions/setup-node@v7
      with: {node-version: 26}
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - run: packaging/toolchain.sh
      shell: bash
