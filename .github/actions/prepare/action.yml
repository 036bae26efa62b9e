name: Prepare
description: Installs the package managers that the test scripts use. The scripts install everything else.
runs:
  using: composite
  steps:
    - run: |
        git config --global --add safe.directory '*'
        apt-get install -y -q --no-install-recommends npm
      shell: bash
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
