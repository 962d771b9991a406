/** What a translation needs from the cluster, checked before anything is built or changed. Pure. */
import { ALLOWED_ADDRESSES } from '../../../api/skein/machine-access.js';
import type { Service } from '../../../api/types/core-v1.js';
import { parseAddress } from '../../../base/ip-address.js';
import type { Translation } from '../../translate/translate.js';
import type { Observed } from '../observation/observe.js';

/** Returns the reasons to refuse. */
type Check = (translation: Translation, observed: Observed) => string[];

const devices: Check = ({ services }, { machines: { nodes } }) =>
  services.flatMap(({ name, devices: needed }) =>
    [...needed]
      .filter(([resource]) => nodes?.every(({ status }) => !Number(status?.allocatable?.[resource])))
      .map(([resource, advice]) => `${name} needs the device ${resource}, which no node offers: ${advice}`),
  );

/**
 * A port at another address would get what all pods and nodes send there, so it is refused, as by Docker. For a user
 * who may not list the nodes, admission checks this.
 */
const addresses: Check = ({ services }, { machines: { nodes, own }, exposure }) => {
  if (!nodes?.length) return [];
  const ofNodes = nodes.flatMap(({ status }) => status?.addresses ?? []).map(({ address }) => address);
  const known = new Set(
    [...ofNodes, ...(own?.addresses ?? []), ...(exposure?.access?.addresses ?? [])].map(parseAddress),
  );
  return services.flatMap(({ name, objects }) =>
    (objects.filter(({ kind }) => kind === 'Service') as Service[]).flatMap(({ metadata: { namespace }, spec }) =>
      (spec?.externalIPs ?? [])
        .filter((ip) => !known.has(parseAddress(ip)))
        .map(
          (ip) =>
            `${name} publishes a port at ${ip}, which no node has; if that is a floating address or one of a VPN, ` +
            `allow it in the namespace, which must exist: kubectl annotate namespace ${namespace} ${ALLOWED_ADDRESSES}=${ip}`,
        ),
    ),
  );
};

export const missingClaimText = (name: string, namespace: string): string =>
  `the external volume ${name} is no claim in the namespace ${namespace}, so its services cannot start; ` +
  'create that claim, or run up once without external, which makes it';

const CHECKS: readonly Check[] = [devices, addresses];

export const unmetNeeds: Check = (translation, observed) => CHECKS.flatMap((check) => check(translation, observed));
