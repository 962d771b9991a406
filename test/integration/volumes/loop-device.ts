import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';

/** A small block device for as long as `use` takes. Skips the test where there are no loop devices. */
export async function withDevice(
  test: Mocha.Context,
  directory: string,
  use: (device: string) => Promise<void>,
): Promise<void> {
  if (!existsSync('/dev/loop-control')) test.skip();
  const file = join(directory, 'disk');
  await writeFile(file, Buffer.alloc(2 ** 20));
  const device = execFileSync('losetup', ['--find', '--show', file]).toString().trim();
  try {
    await use(device);
  } finally {
    execFileSync('losetup', ['--detach', device]);
  }
}
