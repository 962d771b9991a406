/** What this machine supports. containerd leaves finding that out to its clients. */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { hasKernel } from '../kernel-version.js';
import { lowestOomScore, mayRaiseLimits } from '../oom-score.js';
import { openFilesLimit } from '../open-files.js';
import type { Host } from './specification.js';

/** The default AppArmor profiles of containerd's CRI plugin and of Docker. */
const DEFAULT_PROFILES = ['cri-containerd.apparmor.d', 'docker-default'];

/** `root` is where `/sys`, `/proc` and `/run` are. */
export async function readHost(root = ''): Promise<Host> {
  const read = (path: string) => readFile(root + path, 'utf8').catch(() => '');
  const has = (path: string) => existsSync(root + path);
  const profiles = (await read('/sys/kernel/security/apparmor/profiles')).split('\n').map((line) => line.split(' ')[0]);
  const cgroupV2 = has('/sys/fs/cgroup/cgroup.controllers');
  const controllers = (await read('/sys/fs/cgroup/cgroup.controllers')).split(/\s/);
  const lowestScore = await lowestOomScore();
  return {
    lowestOomScore: lowestScore,
    openFiles: await openFilesLimit(mayRaiseLimits(lowestScore), `${root}/proc`),
    bySystemd: cgroupV2 && has('/run/systemd/system'),
    cgroupV2,
    memoryCgroup: cgroupV2 ? controllers.includes('memory') : has('/sys/fs/cgroup/memory/memory.limit_in_bytes'),
    // On cgroup v2, runc and crun accept "no swap" whether or not swap is accounted.
    swapLimit: cgroupV2 || has('/sys/fs/cgroup/memory/memory.memsw.limit_in_bytes'),
    // Overlays on idmapped layers came with Linux 5.19. In a user namespace itself, the agent has no IDs to give away.
    userNamespaces:
      hasKernel(5, 19) &&
      Number(await read('/proc/sys/user/max_user_namespaces')) > 0 &&
      (await read('/proc/self/uid_map')).includes('4294967295'),
    recursiveReadOnly: hasKernel(5, 12),
    appArmor: DEFAULT_PROFILES.find((name) => profiles.includes(name)),
    crunIsConfined: profiles.includes('crun'),
    capabilities: BigInt(`0x${/^CapBnd:\s*([\da-f]+)$/m.exec(await read('/proc/self/status'))?.[1] ?? '1ffffffffff'}`),
  };
}
