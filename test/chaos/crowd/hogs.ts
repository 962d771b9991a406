/**
 * The careless pods, one for each resource. Each script calls `reached` when it gets no more, and holds on to what it has. Each also
 * has a bound of its own, in case the machine has none.
 */
export interface Hog {
  readonly text: string;
  readonly script: string;
  /** Words for the resource, one of which the problem that names the pod must contain. */
  readonly cause: RegExp;
  /** The limit belongs to the whole kernel, so that no cgroup or namespace confines the pod. */
  readonly needsOwnKernel?: boolean;
  readonly limits?: Readonly<Record<string, string>>;
  /** The speed of the disk meanwhile. */
  readonly megabytesPerSecond?: number;
  /** A database may end when it gets ENOSPC, as it would on any file system. */
  readonly mayCrashDatabase?: boolean;
}

/** Where a machine with its own kernel accepts connections and closes them. */
export const SINK_PORT = 7000;

/** Repeats a Perl expression that takes one more of something. Those pods run the database's image, which has Perl. */
const perl = (setUp: string, take: string) =>
  `perl -MSocket -e '${setUp}; for ($n = 0; $n < 1e6; ) {
    if (${take}) { $n++ } else { syswrite STDOUT, "x" unless $told++; select undef, undef, undef, 0.05 } }' >>/crowd/reached`;

const hogs = {
  processes: {
    text: 'leaks processes',
    // Without `command eval`, a failed fork would end the shell.
    script: `n=0; while [ $n -lt 3000 ]; do
      if command eval 'sleep 9999 &' 2>/dev/null; then n=$((n + 1)); else reached; nap 0.02; fi; done`,
    cause: /process|pid/i,
  },
  memory: {
    text: 'takes memory as fast as it can, again after each kill',
    script:
      'while :; do dd if=/dev/zero of=/dev/null bs=2047M count=1 & dd if=/dev/zero of=/dev/null bs=2047M count=1; [ $? = 137 ] && reached; wait; done',
    cause: /memory/i,
  },
  cpu: {
    text: 'runs 32 busy loops',
    script: 'for n in $(seq 32); do while :; do :; done & done; reached',
    cause: /cpu|processor/i,
  },
  disk: {
    text: 'fills the disk through an emptyDir',
    script: `n=0; for size in 256M 16M 1M; do while [ $n -lt 200 ] && fallocate -l $size /scratch/$n; do n=$((n + 1)); done; done 2>/dev/null
      while :; do dd if=/dev/zero bs=64k count=256 >>/scratch/rest || reached; nap 0.2; done 2>/dev/null`,
    cause: /disk|storage/i,
    mayCrashDatabase: true,
  },
  inodes: {
    text: 'creates empty files in an emptyDir',
    script: `n=0; while [ $n -lt 200000 ]; do if true >/scratch/$n; then n=$((n + 1)); else reached; nap 0.05; fi; done 2>/dev/null`,
    cause: /inode/i,
  },
  bandwidth: {
    text: 'writes large files to a disk of 10 MB/s',
    script: `download() { while :; do dd if=/dev/zero of=/scratch/$1 bs=1M count=200 $2; nap 1; done 2>/dev/null; }
      download synced conv=fsync & download cached & reached`,
    cause: /disk|i\/o/i,
    megabytesPerSecond: 10,
  },
  logs: {
    text: 'prints without end, with a CPU limit of 50m',
    script:
      'reached; yes "a line of a log that is about as long as those of a web server, which nobody is ever going to read"',
    cause: /\blog/i,
    limits: { cpu: '50m' },
  },
  files: {
    text: 'opens files',
    script: `ulimit -n "$(ulimit -Hn)"; ${perl('', 'open $files[$n], "<", "/dev/null"')}`,
    cause: /files/i,
    needsOwnKernel: true,
  },
  inotify: {
    text: 'adds inotify watches',
    // 253 is inotify_init and 254 is inotify_add_watch on amd64.
    script: perl('$fd = syscall 253', 'mkdir($path = "/dev/shm/$n"), syscall(254, $fd, $path, 2) >= 0'),
    cause: /inotify/i,
    needsOwnKernel: true,
  },
  conntrack: {
    text: 'opens connections to a server on its own machine',
    // The kernel drops unanswered connections from a full table, and keeps closed ones for two minutes.
    script: perl(
      `$to = sockaddr_in(${SINK_PORT}, inet_aton $ENV{NODE_ADDRESS})`,
      'socket($one, PF_INET, SOCK_STREAM, 0), setsockopt($one, SOL_SOCKET, SO_SNDTIMEO, pack "qq", 3, 0), connect $one, $to',
    ),
    cause: /conntrack|connection/i,
    needsOwnKernel: true,
  },
} satisfies Record<string, Hog>;

export type Resource = keyof typeof hogs;
export const HOGS: Readonly<Record<Resource, Hog>> = hogs;
