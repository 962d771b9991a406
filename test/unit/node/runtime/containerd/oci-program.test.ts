import assert from 'node:assert/strict';
import { silentLogger } from '../../../../../src/base/log.js';
import { METHODS } from '../../../../../src/node/runtime/containerd/api.js';
import { ContainerdError } from '../../../../../src/node/runtime/containerd/client.js';
import { OciProgram } from '../../../../../src/node/runtime/containerd/oci-program.js';

const away = new ContainerdError(14, 'ERR_RUNTIME_UNREACHABLE', 'containerd does not answer: no connection');
const late = new ContainerdError(4, 'ERR_RUNTIME_UNREACHABLE', 'containerd does not answer: deadline exceeded');
const refused = new ContainerdError(2, 'ERR_RUNTIME', 'crun: cgroups in hybrid mode not supported');

/** The programs of three containers in a row, when the first trial fails so and any other would succeed. */
async function programsAfter(failure: Error, crunIsConfined = false): Promise<string[]> {
  const failures = [failure];
  const call = <T>(method: unknown) => {
    const error = method === METHODS.createTask && failures.shift();
    return error ? Promise.reject(error) : Promise.resolve({} as T);
  };
  const program = new OciProgram({ client: { call }, log: silentLogger }, 'auto', 'test');
  const programs: string[] = [];
  for (let i = 0; i < 3; i++) {
    const { options } = (await program.runtime({ bySystemd: false, crunIsConfined }, () => ({}))) as {
      options: { value: Uint8Array };
    };
    programs.push(Buffer.from(options.value).includes('crun') ? 'crun' : 'runc');
  }
  return programs;
}

describe('the trial of crun', () => {
  it('is made again when containerd was away', async () => {
    assert.deepEqual(await programsAfter(away), ['runc', 'crun', 'crun']);
  });

  it('is not made where AppArmor has a profile for crun', async () => {
    assert.deepEqual(await programsAfter(away, true), ['runc', 'runc', 'runc']);
  });

  it('is made once when crun refuses, or hangs: no other container waits for that again', async () => {
    assert.deepEqual(await programsAfter(refused), ['runc', 'runc', 'runc']);
    assert.deepEqual(await programsAfter(late), ['runc', 'runc', 'runc']);
  });
});
