# shellcheck shell=bash
# Sourced by the scripts that take programs from another Debian suite without installing them.

# use_suite DIRECTORY SUITE TYPE...: sets `apt` to an apt-get that knows only that suite, and keeps its lists in DIRECTORY. It checks
# packages against the archive's signed checksums. A TYPE is deb or deb-src.
use_suite() {
  local mirror type
  # shellcheck disable=SC2016 # apt's own variables
  mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' 'Component: main' \
    "Release: $(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" | sed -n 1p)
  mkdir -p "$1/lists/partial"
  for type in "${@:3}"; do
    echo "$type [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $2 main"
  done >"$1/sources.list"
  apt=(apt-get -o "Dir::State::Lists=$1/lists" -o "Dir::Cache=$1" -o Dir::State::status=/dev/null -o Acquire::Languages=none
    -o Acquire::Retries=3 -o "APT::Sandbox::User=$(id -un)" -o "Dir::Etc::SourceList=$1/sources.list" -o Dir::Etc::SourceParts=-)
}

# unpack DIRECTORY SUITE PACKAGE...
unpack() (
  to=$1 scratch=$(mktemp -d)
  trap 'rm -rf "$scratch"' EXIT
  mkdir -p "$to"
  cd "$scratch" || exit
  use_suite "$scratch" "$2" deb
  "${apt[@]}" -qq update
  "${apt[@]}" -qq download "${@:3}"
  for package in ./*.deb; do dpkg -x "$package" "$to"; done
)
