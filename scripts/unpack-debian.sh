# shellcheck shell=bash
# Sourced by the scripts that take programs from another Debian suite without installing them.

# unpack DIRECTORY SUITE PACKAGE...: apt checks the packages against the archive's signed checksums. PACKAGE+ also brings the
# libraries that the package needs.
unpack() (
  to=$1 suite=$2 work=$(mktemp -d) packages=()
  trap 'rm -rf "$work"' EXIT
  # shellcheck disable=SC2016 # apt's own variables
  mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' 'Component: main' \
    "Release: $(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" | sed -n 1p)
  mkdir -p "$work/lists/partial" "$to"
  cd "$work" || exit
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main" >sources.list
  apt=(apt-get -o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work" -o Dir::State::status=/dev/null -o Acquire::Languages=none
    -o Acquire::Retries=3 -o "APT::Sandbox::User=$(id -un)" -o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=-)
  "${apt[@]}" -qq update
  for package in "${@:3}"; do
    packages+=("${package%+}")
    [ "$package" = "${package%+}" ] || mapfile -t -O ${#packages[@]} packages < <(
      "${apt[@]}" --simulate --no-install-recommends install "${package%+}" | awk '$1 == "Inst" && $2 ~ /^lib/ { print $2 }'
    )
  done
  "${apt[@]}" -qq download "${packages[@]}"
  for package in ./*.deb; do dpkg -x "$package" "$to"; done
)

# relink USR PROGRAM: a program that needs newer libraries gets those of USR, which also holds patchelf. A wrapper would not do,
# because runc and Buildah execute their own files again.
relink() {
  local libraries loader
  libraries=$1/lib/$(uname -m)-linux-gnu
  loader=$(echo "$libraries"/ld-linux-*)
  [[ $(ldd "$1/$2" 2>&1) = *'not found'* ]] || return 0
  # Another order, or one run, damages an executable with fixed addresses.
  "$loader" --library-path "$libraries" "$1/bin/patchelf" --force-rpath --set-rpath "$libraries" "$1/$2" &&
    "$loader" --library-path "$libraries" "$1/bin/patchelf" --set-interpreter "$loader" "$1/$2"
}
