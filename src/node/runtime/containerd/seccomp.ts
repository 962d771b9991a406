/**
 * The system calls that containers may make by default: those that containerd (Apache-2.0, see NOTICE) and Docker
 * allow. A known call that is not allowed fails with EPERM. A call that is newer than these lists fails with ENOSYS, so
 * that C libraries fall back to an older one.
 */
import { release } from 'node:os';
import { ownValue } from '../../../base/own-value.js';

export interface SeccompRule {
  readonly names: readonly string[];
  readonly action: string;
  readonly errnoRet?: number;
  readonly args?: readonly {
    readonly index: number;
    readonly value: number;
    readonly valueTwo?: number;
    readonly op: string;
  }[];
}

export interface SeccompProfile {
  readonly defaultAction: string;
  readonly defaultErrnoRet?: number;
  readonly architectures?: readonly string[];
  readonly flags?: readonly string[];
  readonly listenerPath?: string;
  readonly listenerMetadata?: string;
  readonly syscalls: readonly SeccompRule[];
}

const ALWAYS = `
accept accept4 access adjtimex alarm bind brk capget capset chdir chmod chown chown32 clock_adjtime clock_adjtime64 clock_getres
clock_getres_time64 clock_gettime clock_gettime64 clock_nanosleep clock_nanosleep_time64 close close_range connect copy_file_range creat
dup dup2 dup3 epoll_create epoll_create1 epoll_ctl epoll_ctl_old epoll_pwait epoll_pwait2 epoll_wait epoll_wait_old eventfd eventfd2
execve execveat exit exit_group faccessat faccessat2 fadvise64 fadvise64_64 fallocate fanotify_mark fchdir fchmod fchmodat fchown fchown32
fchownat fcntl fcntl64 fdatasync fgetxattr flistxattr flock fork fremovexattr fsetxattr fstat fstat64 fstatat64 fstatfs fstatfs64 fsync
ftruncate ftruncate64 futex futex_time64 futex_waitv futimesat get_robust_list get_thread_area getcpu getcwd getdents getdents64 getegid
getegid32 geteuid geteuid32 getgid getgid32 getgroups getgroups32 getitimer getpeername getpgid getpgrp getpid getppid getpriority
getrandom getresgid getresgid32 getresuid getresuid32 getrlimit getrusage getsid getsockname getsockopt gettid gettimeofday getuid
getuid32 getxattr inotify_add_watch inotify_init inotify_init1 inotify_rm_watch io_cancel io_destroy io_getevents io_pgetevents
io_pgetevents_time64 io_setup io_submit ioctl ioprio_get ioprio_set ipc kill
landlock_add_rule landlock_create_ruleset landlock_restrict_self lchown lchown32 lgetxattr link linkat listen listxattr llistxattr _llseek
lremovexattr lseek lsetxattr lstat lstat64 madvise membarrier memfd_create memfd_secret mincore mkdir mkdirat mknod mknodat mlock mlock2
mlockall mmap mmap2 mprotect mq_getsetattr mq_notify mq_open mq_timedreceive mq_timedreceive_time64 mq_timedsend mq_timedsend_time64
mq_unlink mremap msgctl msgget msgrcv msgsnd msync munlock munlockall munmap nanosleep newfstatat _newselect open openat openat2 pause
pidfd_open pidfd_send_signal pipe pipe2 pkey_alloc pkey_free pkey_mprotect poll ppoll ppoll_time64 prctl pread64 preadv preadv2 prlimit64
process_mrelease pselect6 pselect6_time64 ptrace pwrite64 pwritev pwritev2 read readahead readlink readlinkat readv recv recvfrom recvmmsg
recvmmsg_time64 recvmsg remap_file_pages removexattr rename renameat renameat2 restart_syscall rmdir rseq rt_sigaction rt_sigpending
rt_sigprocmask rt_sigqueueinfo rt_sigreturn rt_sigsuspend rt_sigtimedwait rt_sigtimedwait_time64 rt_tgsigqueueinfo sched_get_priority_max
sched_get_priority_min sched_getaffinity sched_getattr sched_getparam sched_getscheduler sched_rr_get_interval
sched_rr_get_interval_time64 sched_setaffinity sched_setattr sched_setparam sched_setscheduler sched_yield seccomp select semctl semget
semop semtimedop semtimedop_time64 send sendfile sendfile64 sendmmsg sendmsg sendto set_robust_list set_thread_area set_tid_address
setfsgid setfsgid32 setfsuid setfsuid32 setgid setgid32 setgroups setgroups32 setitimer setpgid setpriority setregid setregid32 setresgid
setresgid32 setresuid setresuid32 setreuid setreuid32 setrlimit setsid setsockopt setuid setuid32 setxattr shmat shmctl shmdt shmget
shutdown sigaltstack signalfd signalfd4 sigprocmask sigreturn socketcall socketpair splice stat stat64 statfs statfs64 statx
symlink symlinkat sync sync_file_range syncfs sysinfo tee tgkill time timer_create timer_delete timer_getoverrun timer_gettime
timer_gettime64 timer_settime timer_settime64 timerfd_create timerfd_gettime timerfd_gettime64 timerfd_settime timerfd_settime64 times
tkill truncate truncate64 ugetrlimit umask uname unlink unlinkat utime utimensat utimensat_time64 utimes vfork vmsplice wait4 waitid
waitpid write writev
cachestat fchmodat2 futex_requeue futex_wait futex_wake getxattrat listmount listxattrat lsm_get_self_attr lsm_list_modules
lsm_set_self_attr map_shadow_stack mseal name_to_handle_at process_vm_readv process_vm_writev removexattrat setxattrat statmount uretprobe
`;

/** What further capabilities allow. */
const BY_CAPABILITY: Readonly<Record<string, string>> = {
  CAP_DAC_READ_SEARCH: 'open_by_handle_at',
  CAP_SYS_ADMIN:
    'bpf clone clone3 fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie mount mount_setattr move_mount ' +
    'open_tree perf_event_open quotactl quotactl_fd setdomainname sethostname setns syslog umount umount2 unshare',
  CAP_SYS_BOOT: 'reboot',
  CAP_SYS_CHROOT: 'chroot',
  CAP_SYS_MODULE: 'delete_module init_module finit_module',
  CAP_SYS_PACCT: 'acct',
  CAP_SYS_PTRACE: 'kcmp pidfd_getfd process_madvise',
  CAP_SYS_RAWIO: 'iopl ioperm',
  CAP_SYS_TIME: 'settimeofday stime clock_settime clock_settime64',
  CAP_SYS_TTY_CONFIG: 'vhangup',
  CAP_SYS_NICE: 'get_mempolicy mbind set_mempolicy set_mempolicy_home_node',
  CAP_SYSLOG: 'syslog',
  CAP_BPF: 'bpf',
  CAP_PERFMON: 'perf_event_open',
};

/** Denied whatever the capabilities. */
const NEVER = `
add_key io_uring_enter io_uring_register io_uring_setup kexec_file_load kexec_load keyctl migrate_pages move_pages pivot_root request_key
swapoff swapon sysfs uselib userfaultfd ustat vm86 vm86old
`;

/**
 * x32 is omitted, as distribution kernels disable it: each architecture adds 10 ms of CPU time to a container's start.
 */
const BY_ARCHITECTURE: Readonly<Record<string, { readonly architectures: readonly string[]; readonly names: string }>> =
  {
    x64: { architectures: ['SCMP_ARCH_X86_64', 'SCMP_ARCH_X86'], names: 'arch_prctl modify_ldt' },
    arm64: {
      architectures: ['SCMP_ARCH_ARM', 'SCMP_ARCH_AARCH64'],
      names: 'arm_fadvise64_64 arm_sync_file_range sync_file_range2 breakpoint cacheflush set_tls',
    },
  };

/** Kinds of programs whose behaviour personality(2) may ask for, and asking which it is. */
const PERSONALITIES = [0x0, 0x8, 0x20000, 0x20008, 0xffffffff];
/** Flags of clone(2) that make namespaces. */
const NEW_NAMESPACES = [0x20000, 0x2000000, 0x4000000, 0x8000000, 0x10000000, 0x20000000, 0x40000000];
const AF_ALG = 38;
const AF_VSOCK = 40;
const EPERM = 1;
const ENOSYS = 38;

const words = (names: string): string[] => names.trim().split(/\s+/);
const allow = (names: string): SeccompRule => ({ names: words(names), action: 'SCMP_ACT_ALLOW' });
const deny = (names: readonly string[]): SeccompRule => ({ names, action: 'SCMP_ACT_ERRNO', errnoRet: EPERM });
const when = (rule: SeccompRule, op: string, value: number, valueTwo?: number): SeccompRule => ({
  ...rule,
  args: [{ index: 0, value, ...(valueTwo === undefined ? {} : { valueTwo }), op: `SCMP_CMP_${op}` }],
});

export function defaultProfile(capabilities: readonly string[], arch: string = process.arch): SeccompProfile {
  const own = BY_ARCHITECTURE[arch];
  const granted = capabilities.flatMap((name) => ownValue(BY_CAPABILITY, name) ?? []);
  // clone3 is left to fail with ENOSYS: C libraries then use clone, whose flags a filter can read.
  const decided = new Set([...granted.flatMap(words), 'clone', 'clone3']);
  const denied = new Set([NEVER, ...Object.values(BY_CAPABILITY)].flatMap(words).filter((name) => !decided.has(name)));
  const rules = [
    allow(ALWAYS),
    // Every address family but two. Conditions on one argument cannot be combined in a rule.
    when(allow('socket'), 'LT', AF_ALG),
    when(allow('socket'), 'EQ', AF_ALG + 1),
    when(allow('socket'), 'GT', AF_VSOCK),
    ...PERSONALITIES.map((value) => when(allow('personality'), 'EQ', value)),
    ...(own ? [allow(own.names)] : []),
    ...granted.map(allow),
    deny([...denied]),
  ];
  if (!capabilities.includes('CAP_SYS_ADMIN')) {
    rules.push(
      when(
        allow('clone'),
        'MASKED_EQ',
        NEW_NAMESPACES.reduce((all, flag) => all | flag),
        0,
      ),
    );
    rules.push(...NEW_NAMESPACES.map((flag) => when(deny(['clone']), 'MASKED_EQ', flag, flag)));
  }
  return {
    defaultAction: 'SCMP_ACT_ERRNO',
    defaultErrnoRet: ENOSYS,
    ...(own ? { architectures: own.architectures } : {}),
    syscalls: rules,
  };
}

/** Docker's way to tie a rule to capabilities, architectures or a kernel version. */
interface Condition {
  readonly caps?: readonly string[] | null;
  readonly arches?: readonly string[] | null;
  readonly minKernel?: string | null;
}

interface ProfileFile extends Omit<SeccompProfile, 'syscalls'> {
  readonly archMap?: readonly { architecture: string; subArchitectures?: readonly string[] | null }[];
  readonly syscalls?: readonly (Omit<SeccompRule, 'names'> & {
    readonly name?: string;
    readonly names?: readonly string[];
    readonly includes?: Condition | null;
    readonly excludes?: Condition | null;
  })[];
}

function isAtLeast(kernel: string, wanted: string): boolean {
  const numbers = (version: string) => version.split('.').map((part) => Number.parseInt(part, 10));
  const [[major = 0, minor = 0], [wantedMajor = 0, wantedMinor = 0]] = [numbers(kernel), numbers(wanted)];
  return major === wantedMajor ? minor >= wantedMinor : major > wantedMajor;
}

/**
 * A `Localhost` profile in the OCI form or in Docker's, whose conditions are evaluated for this container and machine.
 */
export function readProfile(
  text: string,
  capabilities: readonly string[],
  { arch, kernel }: { readonly arch: string; readonly kernel: string } = { arch: process.arch, kernel: release() },
): SeccompProfile {
  const { archMap, syscalls, architectures, ...rest } = JSON.parse(text) as ProfileFile;
  const native = BY_ARCHITECTURE[arch]?.architectures;
  const mapped = archMap
    ?.filter(({ architecture }) => native?.includes(architecture) ?? true)
    .flatMap(({ architecture, subArchitectures }) => [architecture, ...(subArchitectures ?? [])]);
  const all = architectures ?? mapped;
  const goArch = arch === 'x64' ? 'amd64' : arch;
  const has = (name: string) => capabilities.includes(name);
  const isIncluded = ({ caps, arches, minKernel }: Condition) =>
    (caps ?? []).every(has) &&
    (!arches?.length || arches.includes(goArch)) &&
    (!minKernel || isAtLeast(kernel, minKernel));
  const isExcluded = ({ caps, arches, minKernel }: Condition) =>
    (caps ?? []).some(has) ||
    (arches ?? []).includes(goArch) ||
    (Boolean(minKernel) && isAtLeast(kernel, minKernel ?? ''));
  return {
    ...rest,
    ...(all ? { architectures: all } : {}),
    syscalls: (syscalls ?? [])
      .filter(({ includes, excludes }) => isIncluded(includes ?? {}) && !isExcluded(excludes ?? {}))
      .map(({ name, names, action, errnoRet, args }) => ({
        names: names ?? (name === undefined ? [] : [name]),
        action,
        ...(errnoRet === undefined ? {} : { errnoRet }),
        ...(args && args.length > 0 ? { args } : {}),
      })),
  };
}
