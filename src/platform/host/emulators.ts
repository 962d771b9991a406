/** Whether this machine can run the programs of another CPU. */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';

const HANDLERS = '/proc/sys/fs/binfmt_misc';
const ELF_MAGIC = '7f454c46';
const OLDER_CPU: Readonly<Record<string, string>> = { x64: 'linux/386', arm64: 'linux/arm' };

/** True as well if there is an emulator for any CPU. @param platform such as `linux/arm64` */
export async function mayRunForeign(platform: string, handlers = HANDLERS): Promise<boolean> {
  if (platform === OLDER_CPU[process.arch]) return true;
  const names = await readdir(handlers).catch(() => []);
  const texts = await Promise.all(names.map((name) => readFile(join(handlers, name), 'utf8').catch(() => '')));
  return texts.some((text) => text.startsWith('enabled') && text.includes(`magic ${ELF_MAGIC}`));
}
