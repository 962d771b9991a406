/** What `up` says of a project that runs: its addresses and volumes. */
import type { KubeObject } from '../../api/object.js';
import type { Service } from '../../api/types/core-v1.js';
import { objectName } from '../../compose/translate/names.js';
import type { Translation } from '../../compose/translate/translate.js';
import { claimText, serviceOf } from './changes.js';
import { isClaim } from './project-client.js';

function addressesOf({ services }: Translation, live: readonly KubeObject[]): string[] {
  return services.flatMap(({ name, urls }) => {
    const own = live.filter((one) => one.kind === 'Service' && serviceOf(one) === objectName(name)) as Service[];
    const ports = own.flatMap(({ spec, status }) => {
      const ips = [
        ...(spec?.externalIPs ?? []),
        ...(status?.loadBalancer?.ingress ?? []).flatMap(({ ip }) => ip ?? []),
      ];
      if (spec?.type === 'ClusterIP' && ips.length === 0) return [];
      const where = spec?.type === 'NodePort' ? 'every node' : ips.join(', ') || 'no address yet';
      return [
        `${spec?.ports?.map(({ nodePort, port, protocol }) => `${nodePort ?? port}/${protocol}`).join(', ')} at ${where}`,
      ];
    });
    return [...urls, ...ports].map((text) => `${name}: ${text}`);
  });
}

function volumesOf({ claims }: Translation, live: readonly KubeObject[]): string[] {
  return claims.flatMap(({ object: { metadata } }) => {
    const claim = live.filter(isClaim).find((one) => one.metadata.name === metadata.name);
    if (!claim) return [];
    const [granted, wanted] = [claim.status?.capacity?.['storage'], claim.spec?.resources?.requests?.['storage']];
    const growth = granted !== undefined && granted !== wanted ? `; it has ${granted} so far` : '';
    return [`volume ${metadata.name}: ${claimText(claim)}${growth}`];
  });
}

export const summaryOf = (translation: Translation, live: readonly KubeObject[]): string[] => [
  ...addressesOf(translation, live),
  ...volumesOf(translation, live),
];
