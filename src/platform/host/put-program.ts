/** Puts a program that the agent carries on the disk. */
import { chmod, rename, writeFile } from 'node:fs/promises';

export async function putProgram(path: string, program: Uint8Array): Promise<void> {
  // Another file each time: the present one may be running.
  await writeFile(`${path}.new`, program);
  await chmod(`${path}.new`, 0o755);
  await rename(`${path}.new`, path);
}
