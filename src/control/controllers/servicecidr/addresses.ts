/**
 * Maintains an IPAddress for every cluster IP. Services remain the record of what is allocated, so creating one waits
 * for no second write, and after a merge the mirrors simply follow the Service that keeps the address. IPAddresses that
 * others created are left alone.
 */
import { ipFamilyOf, parseAddress, type IpAddress } from '../../../base/ip-address.js';
import { isAlreadyExists, isConflict, isNotFound } from '../../../api/errors.js';
import { keyOf, splitKey, type Stored } from '../../../api/object.js';
import { IPADDRESSES, SERVICES } from '../../../api/resource.js';
import { isMirror, MIRROR_LABELS } from '../../../api/service-cidrs.js';
import type { Service } from '../../../api/types/core-v1.js';
import type { IPAddress } from '../../../api/types/networking-v1.js';
import { Controller } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { isElder } from '../serviceallocation/claims.js';

/** Mirrors wait this long, which keeps their writes out of the way of a new Service's endpoints. */
const DELAY_MS = 500;

export const clusterIpsOf = ({ spec }: Service): IpAddress[] =>
  (spec?.clusterIPs ?? [spec?.clusterIP]).flatMap((ip) => parseAddress(ip) ?? []);

export function ipAddressController(deps: SharedDeps): Controller {
  const { client } = deps;
  const services = deps.informers.of(SERVICES);
  const addresses = deps.informers.of(IPADDRESSES);
  /** Keys of Services by address: more than one only after a merge. */
  const holders = new Map<string, Set<string>>();
  const controller = new Controller(deps, { name: 'ipaddress', waitFor: [addresses, services], reconcile });
  const wake = (ip: string) => controller.queue.addAfter(ip, DELAY_MS);

  function track(service: Service, before: readonly string[], now: readonly string[]): void {
    for (const ip of before.filter((one) => !now.includes(one))) {
      holders.get(ip)?.delete(keyOf(service));
      if (holders.get(ip)?.size === 0) holders.delete(ip);
      wake(ip);
    }
    for (const ip of now.filter((one) => !before.includes(one))) {
      holders.set(ip, (holders.get(ip) ?? new Set<string>()).add(keyOf(service)));
      wake(ip);
    }
  }
  services.addHandler({
    onUpsert: (service, before) => track(service, before ? clusterIpsOf(before) : [], clusterIpsOf(service)),
    onDelete: (service) => track(service, clusterIpsOf(service), []),
  });
  const wakeAddress = ({ metadata }: Stored<IPAddress>) => wake(metadata.name);
  addresses.addHandler({ onUpsert: wakeAddress, onDelete: wakeAddress });

  function holderOf(ip: string): Stored<Service> | undefined {
    const found = [...(holders.get(ip) ?? [])]
      .map(splitKey)
      .flatMap(({ namespace, name }) => services.get(namespace, name) ?? []);
    return found.toSorted((a, b) => (isElder(a, b) ? -1 : 1))[0];
  }

  async function reconcile(ip: string): Promise<void> {
    const [holder, present] = [holderOf(ip), addresses.get('', ip)];
    try {
      if (present === undefined) {
        if (holder) await client.create(IPADDRESSES, mirrorOf(ip as IpAddress, holder));
      } else if (isMirror(present) && !(holder && mirrors(present, holder))) {
        // An IPAddress's parent cannot be changed. The deletion requeues this key.
        await client.delete(IPADDRESSES, '', ip, { preconditions: { uid: present.metadata.uid } });
      }
    } catch (error) {
      if (!isAlreadyExists(error) && !isNotFound(error) && !isConflict(error)) throw error;
    }
  }
  return controller;
}

const mirrors = ({ spec }: IPAddress, { metadata }: Service): boolean =>
  spec.parentRef.namespace === metadata.namespace && spec.parentRef.name === metadata.name;

const mirrorOf = (ip: IpAddress, { metadata: { namespace, name } }: Stored<Service>): IPAddress => ({
  metadata: { name: ip, labels: { ...MIRROR_LABELS, 'ipaddress.kubernetes.io/ip-family': ipFamilyOf(ip) } },
  spec: { parentRef: { resource: 'services', namespace, name } },
});
