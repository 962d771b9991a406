/** Ubuntu's AppArmor profile for `wg` lets it open files only below /etc/wireguard, also as root. */
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

export const WG_DIRECTORY = '/etc/wireguard';

/** Runs `use` with a copy of the key in that directory, which exists only for that time. */
export async function withKeyCopy(
  { keyFile, directory, device }: { readonly keyFile: string; readonly directory: string; readonly device: string },
  use: (copy: string) => Promise<unknown>,
): Promise<void> {
  const copy = join(directory, `${device}.key`);
  await mkdir(directory, { recursive: true, mode: 0o700 });
  try {
    await writeFile(copy, await readFile(keyFile), { mode: 0o600 });
    await use(copy);
  } finally {
    await rm(copy, { force: true });
  }
}
