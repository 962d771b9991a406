/** What runs on the other machine. Each script is one line, because a login shell such as csh splits at line ends. */

/** Prints the system, the CPU, the way to root and a new private directory. A mark sets them apart from a banner. */
export const PROBE = [
  'if [ "$(id -u)" = 0 ]; then root=is',
  'elif ! command -v sudo >/dev/null; then root=never',
  'elif sudo -n true 2>/dev/null; then root=sudo',
  'else root=password; fi',
  // The 32-bit Raspberry Pi OS runs on a 64-bit kernel.
  'cpu=$(uname -m)',
  '[ "$(getconf LONG_BIT)" != 32 ] || cpu=32-bit-$cpu',
  'echo "skein-probe $(uname -s) $cpu $root $(mktemp -d /var/tmp/skein-install.XXXXXX)"',
].join('; ');

/** Arguments: a file. */
export const STORE = 'umask 077 && cat >"$1"';

/**
 * Runs as root. Arguments: the directory, the archive's SHA-256, the name of the cluster to join or nothing, and the
 * flags of `skein install`. It changes nothing on a member of another cluster, and leaves the administrator's
 * kubeconfig in the directory.
 */
export const INSTALL = [
  'set -eu',
  'dir=$1 sum=$2 cluster=$3',
  'shift 3',
  'tree=$(mktemp -d /var/tmp/skein-release.XXXXXX)',
  // No file can be run where /var/tmp is mounted with noexec.
  'install -m 700 /dev/null "$tree/trial"',
  '[ -x "$tree/trial" ] || { rm -r "$tree"; mkdir -p /opt; tree=$(mktemp -d /opt/skein-release.XXXXXX); }',
  `trap 'rm -rf "$tree"' EXIT`,
  // The user who logged in could still change the upload, but not root's copy.
  'cp "$dir/release" "$tree/release"',
  'echo "$sum  $tree/release" | sha256sum -c --status || { echo "error: the release did not arrive as it was sent: nothing was installed" >&2; exit 1; }',
  'tar -xzf "$tree/release" -C "$tree" --strip-components=1 --no-same-owner',
  'if [ -x "$tree/bin/node" ]; then node=$tree/bin/node; else node=node; fi',
  'command -v "$node" >/dev/null || { echo "error: this package needs Node.js on the machine: name the release for Linux with --release, or set SKEIN_URL" >&2; exit 1; }',
  '[ ! -f "$tree/packaging/libatomic" ] || sh "$tree/packaging/libatomic" "$node" install "$@"',
  'skein() { "$node" "$tree/bundle/cli/main.js" "$@"; }',
  'data=$(sed -n "s/^dataDir: *//p" /etc/skein/config.yaml 2>/dev/null || true)',
  'own=$(skein kubeconfig --data-dir "${data:-/var/lib/skein}" 2>/dev/null || true)',
  'case $own in "" | *"$cluster"*) ;; *) echo "error: this machine is in another cluster: run skein reset there first" >&2; exit 1 ;; esac',
  'if [ -z "$own" ] && [ -f "$dir/token" ]; then set -- --join "@$dir/token" "$@"; fi',
  'skein install "$@"',
  'data=$(sed -n "s/^dataDir: *//p" /etc/skein/config.yaml)',
  '[ -n "$cluster" ] || { skein kubeconfig --data-dir "${data:-/var/lib/skein}" >"$tree/kubeconfig"; install -m 600 -o "$(stat -c %u "$dir")" "$tree/kubeconfig" "$dir/kubeconfig"; }',
].join('; ');

/** Arguments: a file. The mark sets it apart from a banner. */
export const FETCH = 'echo skein-file && cat "$1"';

/** Arguments: the directory. */
export const REMOVE = 'rm -rf -- "$1"';
