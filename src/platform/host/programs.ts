/**
 * Every program that skein runs on a machine, also from its shell scripts. `skein check`, `skein install`, the Debian
 * package and the manual are made from this list, and a {@link Command} takes no other name. After a change, run
 * `npx tsx scripts/generate-programs.ts`.
 */

export interface ProgramGroup {
  readonly names: readonly string[];
  /** Debian's names of what brings them. */
  readonly packages: readonly string[];
  /**
   * - `required`: no agent is installed without them.
   * - `base`: every ordinary system has them, and Debian cannot lack them. A missing one is a warning.
   * - `useful`: a missing one is a warning, and `--with-docker` installs it.
   * - `protecting`: the same, and every installation brings it.
   * - `on demand`: the feature that needs them says so.
   * - `if present`: skein works with them where the machine has them.
   */
  readonly need: 'required' | 'base' | 'useful' | 'protecting' | 'on demand' | 'if present';
  /** What does not work without them. */
  readonly without: string;
  /** Only some machines need them, so the Debian package merely suggests them. */
  readonly isConditional?: true;
}

const NO_NETWORK = 'pods have no network';
const NO_VOLUMES = 'volumes, backups and builds fail';
const NO_WIREGUARD = 'pod traffic cannot be encrypted, and none passes between this machine and others';
const NO_BUILDS = 'this machine cannot build images';

/** npm downloads nothing when it builds skein from Git, so such a build lacks the one program that a release brings. */
export const NO_OWN_BUILDAH = {
  text: 'this build of skein has no Buildah',
  remedy: 'install a release, or run scripts/fetch-buildah in the checkout and build skein again',
};

export const PROGRAM_GROUPS = [
  {
    names: ['iptables', 'iptables-save', 'iptables-restore', 'ip6tables', 'ip6tables-save', 'ip6tables-restore'],
    packages: ['iptables'],
    need: 'required',
    without: NO_NETWORK,
  },
  { names: ['ip', 'bridge', 'ss'], packages: ['iproute2'], need: 'required', without: NO_NETWORK },
  { names: ['sysctl', 'kill'], packages: ['procps'], need: 'required', without: NO_NETWORK },
  { names: ['nsenter'], packages: ['util-linux'], need: 'required', without: NO_NETWORK },
  { names: ['sh'], packages: ['dash'], need: 'base', without: 'no other program can be run' },
  {
    names: [
      'cat',
      'chown',
      'chroot',
      'cp',
      'dd',
      'dirname',
      'du',
      'env',
      'head',
      'ln',
      'mkdir',
      'mkfifo',
      'nice',
      'readlink',
      'realpath',
      'rm',
      'rmdir',
      'sleep',
      'stat',
      'sync',
      'test',
      'timeout',
    ],
    packages: ['coreutils'],
    need: 'base',
    without: NO_VOLUMES,
  },
  {
    names: ['blkid', 'blockdev', 'fallocate', 'findmnt', 'fstrim', 'lsblk', 'unshare', 'wipefs'],
    packages: ['util-linux'],
    need: 'base',
    without: NO_VOLUMES,
  },
  { names: ['setpriv'], packages: ['util-linux'], need: 'base', without: 'HAProxy cannot start' },
  { names: ['mount', 'umount', 'losetup'], packages: ['mount'], need: 'base', without: NO_VOLUMES },
  { names: ['find'], packages: ['findutils'], need: 'base', without: NO_VOLUMES },
  { names: ['grep'], packages: ['grep'], need: 'base', without: NO_VOLUMES },
  { names: ['tar'], packages: ['tar'], need: 'base', without: 'upgrades and backups fail' },
  { names: ['gzip'], packages: ['gzip'], need: 'base', without: 'upgrades and builds fail' },
  { names: ['ldd'], packages: ['libc-bin'], need: 'base', without: NO_BUILDS },
  {
    names: ['nft'],
    packages: ['nftables'],
    need: 'protecting',
    without: 'pods that a NetworkPolicy selects, as most Compose services, do not start here',
  },
  {
    names: ['haproxy'],
    packages: ['haproxy'],
    need: 'useful',
    without: 'Ingresses, Gateways and the URLs of Compose projects do not answer',
  },
  {
    names: ['docker'],
    packages: ['docker-cli', 'docker-buildx'],
    need: 'useful',
    without: '`skein up` cannot build images or import projects',
    isConditional: true,
  },
  {
    names: ['apparmor_parser'],
    packages: ['apparmor'],
    need: 'useful',
    without: 'containers cannot start with an AppArmor profile',
    isConditional: true,
  },
  {
    names: ['arping'],
    packages: ['iputils-arping'],
    need: 'useful',
    without: 'the addresses of load balancers are not announced',
  },
  {
    names: ['conntrack'],
    packages: ['conntrack'],
    need: 'useful',
    without: 'UDP flows to deleted endpoints last until they time out',
  },
  {
    names: ['btrfs', 'mkfs.btrfs'],
    packages: ['btrfs-progs'],
    need: 'useful',
    without: 'volumes have no size limits, replicas or snapshots',
  },
  { names: ['restic'], packages: ['restic'], need: 'useful', without: 'there can be no scheduled backups' },
  { names: ['ssh'], packages: ['openssh-client'], need: 'useful', without: 'backups cannot go to an SFTP server' },
  { names: ['mkfs.ext4'], packages: ['e2fsprogs'], need: 'useful', without: NO_BUILDS },
  { names: ['pivot_root'], packages: ['util-linux-extra'], need: 'useful', without: NO_BUILDS },
  { names: ['wg'], packages: ['wireguard-tools'], need: 'protecting', without: NO_WIREGUARD },
  {
    names: ['wireguard-go'],
    packages: ['wireguard-go'],
    need: 'protecting',
    without: `the kernel has no WireGuard either, so ${NO_WIREGUARD}`,
    isConditional: true,
  },
  {
    names: ['ndisc6'],
    packages: ['ndisc6'],
    need: 'on demand',
    without: 'the IPv6 addresses of load balancers are not announced',
  },
  {
    names: ['ndptool'],
    packages: ['libndp-tools'],
    need: 'on demand',
    without: 'the IPv6 addresses of load balancers are not announced',
  },
  {
    names: ['ganesha.nfsd'],
    packages: ['nfs-ganesha-vfs'],
    need: 'on demand',
    without: 'this machine cannot serve shared volumes',
  },
  {
    names: ['systemctl', 'systemd-notify', 'journalctl', 'busctl'],
    packages: ['systemd'],
    need: 'if present',
    without: 'you start the agent yourself',
  },
  { names: ['modprobe'], packages: ['kmod'], need: 'if present', without: 'kernel modules are not loaded' },
  { names: ['runc', 'crun', 'ctr'], packages: [], need: 'if present', without: '' },
  { names: ['chcon', 'firewall-cmd', 'ufw'], packages: [], need: 'if present', without: '' },
  { names: ['apt-get', 'apt-cache', 'dnf', 'yum', 'zypper'], packages: [], need: 'if present', without: '' },
] as const satisfies readonly ProgramGroup[];

export type ProgramName = (typeof PROGRAM_GROUPS)[number]['names'][number];

/** The two backends of iptables have programs of their own. */
export type IptablesBackend = `${'iptables' | 'ip6tables'}-${'legacy' | 'nft'}`;

/** A program that skein has brought, found or been told of. */
export type OwnProgram = string & { readonly isOwnProgram: true };

export type Program = ProgramName | `${IptablesBackend}-${'save' | 'restore'}` | OwnProgram;

const IPTABLES_BACKEND = /^ip6?tables-(?:legacy|nft)-(?:save|restore)$/;
/** A process has a handful of them. */
const own = new Set<string>();

export function ownProgram(path: string): OwnProgram {
  own.add(path);
  return path as OwnProgram;
}

/** What the type {@link Program} says, for a name that has got past the compiler. */
export const isProgram = (name: string): boolean =>
  own.has(name) || groupOf(name) !== undefined || IPTABLES_BACKEND.test(name);

export const groupOf = (name: string): ProgramGroup | undefined =>
  PROGRAM_GROUPS.find(({ names }: ProgramGroup) => names.includes(name));
