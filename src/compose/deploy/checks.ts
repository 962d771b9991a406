/** What a translation needs from the cluster, checked before anything is built or changed. Pure. */
import type { Translation } from '../translate/translate.js';
import type { Observed } from './observe.js';

/** Returns the reasons to refuse. */
type Check = (translation: Translation, observed: Observed) => string[];

const devices: Check = ({ services }, { machines: { nodes } }) =>
  services.flatMap(({ name, devices: needed }) =>
    [...needed]
      .filter(([resource]) => nodes?.every(({ status }) => !Number(status?.allocatable?.[resource])))
      .map(([resource, advice]) => `${name} needs the device ${resource}, which no node offers: ${advice}`),
  );

export const missingClaimText = (name: string, namespace: string): string =>
  `the external volume ${name} is no claim in the namespace ${namespace}, so its services cannot start; ` +
  'create that claim, or run up once without external, which makes it';

const CHECKS: readonly Check[] = [devices];

export const unmetNeeds: Check = (translation, observed) => CHECKS.flatMap((check) => check(translation, observed));
