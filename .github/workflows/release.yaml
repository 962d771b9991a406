name: Release check

on:
  workflow_dispatch:
    inputs:
      command:
        description: The gate, or a search with new seeds
        type: choice
        options: [release-check, release-search]
      steps:
        description: Steps, separated by spaces (default is all)
        type: string

permissions:
  contents: read

jobs:
  check:
    # An idle Debian machine with Node.js, micromamba and sudo: steps measure times, and a search outlasts a hosted runner.
    runs-on: [self-hosted, linux, x64]
    timeout-minutes: 1080
    steps:
      - uses: actions/checkout@v4
        with:
          # Earlier releases are built from their commits.
          fetch-depth: 0
          persist-credentials: false
      - env:
          COMMAND: ${{ inputs.command }}
          STEPS: ${{ inputs.steps }}
        run: |
          read -ra steps <<<"$STEPS"
          sudo env "PATH=$PATH" "scripts/$COMMAND" "${steps[@]}"
      - if: always()
        run: sudo chown -R "$(id -u):$(id -g)" .
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ inputs.command }}
          path: |
            dist/${{ inputs.command }}
            test/release/verdicts.md
            test/release/record.json
