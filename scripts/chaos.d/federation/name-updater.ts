/** Does what external-dns in both clusters would: points the site's name at the Ingress of the cluster that serves it, by RFC 2136. */
import { setTimeout as sleep } from 'node:timers/promises';
import { isServing, type Protection } from '../../../src/api/federation/protection.js';
import type { Secret } from '../../../src/api/types/core-v1.js';
import { systemClock } from '../../../src/base/clock.js';
import { systemRandom } from '../../../src/base/random.js';
import { dnsNetwork } from '../../../src/dns-providers/network.js';
import { readProviders } from '../../../src/dns-providers/settings.js';
import type { Json } from '../../../test/e2e/harness/api.js';
import type { Member } from '../../../test/e2e/harness/federation.js';
import { HOST, NAMESPACE, PROTECTION } from './shop.js';

const INGRESS = `/apis/networking.k8s.io/v1/namespaces/${NAMESPACE}/ingresses/web`;
const LOOK_MS = 500;

export async function updateName(members: readonly Member[], provider: Secret, signal: AbortSignal): Promise<void> {
  const [settings] = readProviders([provider]).valid;
  if (!settings) throw new Error("the name server's Secret is invalid");
  const zone = await dnsNetwork({ clock: systemClock, random: systemRandom }).zone(settings);
  // A home that returns believes for a moment that it still serves. Epochs begin again with each protection.
  const epochs = new Map<string | undefined, number>();
  let written = '';

  async function look(member: Member): Promise<void> {
    const api = await member.anyApi();
    const get = async (path: string) => (await api.send('GET', path, undefined, { timeoutMs: 2_000 })).body;
    const protection: Protection = await get(PROTECTION);
    const id = protection.spec.copyOf?.uid ?? protection.metadata.uid;
    const epoch = protection.status?.epoch ?? 0;
    if (!isServing(protection)) return;
    const values: string[] = (await get(INGRESS)).status.loadBalancer.ingress.map(({ ip }: Json) => ip);
    if (epoch < (epochs.get(id) ?? 0) || values.length === 0) return;
    epochs.set(id, epoch);
    if (values.join() !== written) await zone.apply([{ action: 'replace', name: HOST, type: 'A', values }]);
    written = values.join();
  }

  const loops = members.map(async (member) => {
    while (!signal.aborted) {
      await look(member).catch(() => undefined);
      await sleep(LOOK_MS, undefined, { signal }).catch(() => undefined);
    }
  });
  await Promise.all(loops);
}
