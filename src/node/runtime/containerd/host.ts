/** What this machine allows containers, as far as containerd leaves that to those who ask it for them. */
import { readFile, stat } from 'node:fs/promises';
import { lowestOomScore } from '../oom-score.js';
import type { Host } from './specification.js';

/** Profiles that other engines bring along for containers in general. */
const APPARMOR = ['cri-containerd.apparmor.d', 'docker-default'];

export async function readHost(): Promise<Host> {
  const read = (path: string) => readFile(path, 'utf8').catch(() => '');
  const profiles = (await read('/sys/kernel/security/apparmor/profiles')).split('\n').map((line) => line.split(' ')[0]);
  const isOnlyVersion2 = (await read('/sys/fs/cgroup/cgroup.controllers')) !== '';
  const hasSystemd = await stat('/run/systemd/system').then(
    () => true,
    () => false,
  );
  return {
    lowestOomScore: await lowestOomScore(),
    bySystemd: hasSystemd && isOnlyVersion2,
    hidesGroups: isOnlyVersion2,
    appArmor: APPARMOR.find((name) => profiles.includes(name)),
    capabilities: BigInt(`0x${/^CapBnd:\s*([\da-f]+)$/m.exec(await read('/proc/self/status'))?.[1] ?? '1ffffffffff'}`),
  };
}
