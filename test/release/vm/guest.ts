/** The running virtual machine of `scripts/release-check.d/vm`, and the cluster in it. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { must } from '../../e2e/harness/command.js';
import { defaultKubectl } from '../../e2e/harness/kubectl.js';
import { ROOT } from '../../e2e/harness/lab.js';
import { waiter } from '../../support/eventually.js';
import { Shell } from '../install/shell.js';

export const GUEST = '10.214.0.2';
export const VM = join(ROOT, 'scripts/release-check.d/vm');
export const MANIFESTS = join(ROOT, 'test/release/vm/manifests');
export const SUITE = process.env['SKEIN_VM_SUITE'] ?? 'trixie';
/** Files in this directory last as long as the machine. */
export const RUN = join(process.env['SKEIN_VM_DIR'] ?? '/var/tmp/skein-vm', SUITE, 'run');
export const KUBECONFIG = join(RUN, 'kubeconfig');

/** The emulated CPU is some twenty times slower than a real one. */
const WAIT_S = Number(process.env['SKEIN_VM_WAIT_S'] ?? 600);
export const SLOW = { timeoutMs: 3 * WAIT_S * 1000 };
export const until = waiter(WAIT_S * 1000, { pollMs: 3000 });

export const guest = new Shell('the guest', (script) => [VM, 'ssh', script], SLOW.timeoutMs);
export const vm = async (...args: string[]) => (await must(VM, args, SLOW)).trimEnd();
export const curl = (...args: string[]) =>
  vm('net', 'curl', '-sS', '--fail', '--max-time', '30', '--noproxy', '*', ...args);

/** `words` is split at spaces, and `more` is passed as it is. */
export function kubectl(words: string, ...more: string[]): Promise<string> {
  assert.ok(defaultKubectl, 'there is no kubectl on this machine');
  const target = ['--kubeconfig', KUBECONFIG, '--cache-dir', join(RUN, 'cache'), '--server', `https://${GUEST}:6443`];
  return vm('net', defaultKubectl, ...target, ...words.split(' '), ...more);
}

export const fields = (object: string, template: string) => kubectl(`get ${object} -o`, `jsonpath=${template}`);

export async function untilSucceeds(what: string, action: () => Promise<unknown>): Promise<void> {
  await until(what, () => action().then(() => true));
}

export const untilPrints = (what: string, pattern: RegExp, output: () => Promise<string>) =>
  untilSucceeds(what, async () => assert.match(await output(), pattern));

export const apply = (name: string) =>
  untilSucceeds(`the API accepts ${name}`, () => kubectl('apply -f', join(MANIFESTS, `${name}.yaml`)));

export const remove = (name: string) =>
  kubectl(`delete --ignore-not-found --timeout ${WAIT_S}s -f`, join(MANIFESTS, `${name}.yaml`));

/** Pods print what they found, and then "done". */
export const reportOf = (pod: string) =>
  until(`pod ${pod} reports`, async () => {
    // Some kernels end the name of an AppArmor profile with a null byte.
    const log = (await kubectl(`logs ${pod}`)).replaceAll('\0', '');
    assert.match(log, /done/);
    return log;
  });
