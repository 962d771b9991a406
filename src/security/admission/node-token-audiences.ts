/**
 * A node gets a pod's token only for an audience that the pod or one of its CSI drivers asks for
 * (ServiceAccountNodeAudienceRestriction).
 */
import { forbidden } from '../../api/errors.js';
import { claimNamesOf } from '../../api/storage/claims.js';
import type { TokenRequest } from '../../api/types/authentication-v1.js';
import type { PersistentVolume, PersistentVolumeClaim, Pod } from '../../api/types/core-v1.js';
import type { CSIDriver } from '../../api/types/storage-v1.js';
import type { Authorizer } from '../authz/authorizer.js';
import { nodeNameOf } from '../authz/node/node-identity.js';
import type { AdmissionLookups, Requester } from './admission.js';

type Lookups = Pick<AdmissionLookups, 'get'>;

/** The empty audience is the API's. */
function audiencesOf(pod: Pod, lookups: Lookups): string[] {
  const { volumes = [] } = pod.spec ?? {};
  const projected = volumes
    .flatMap((volume) => volume.projected?.sources ?? [])
    .flatMap(({ serviceAccountToken }) => serviceAccountToken ?? []);
  const persistent = claimNamesOf(pod).map((name) => {
    const claim = lookups.get('', 'persistentvolumeclaims', pod.metadata.namespace ?? '', name) as
      PersistentVolumeClaim | undefined;
    return (lookups.get('', 'persistentvolumes', '', claim?.spec?.volumeName ?? '') as PersistentVolume | undefined)
      ?.spec?.csi;
  });
  const byDrivers = [...volumes.map(({ csi }) => csi), ...persistent].flatMap(
    (csi) =>
      (csi && (lookups.get('storage.k8s.io', 'csidrivers', '', csi.driver) as CSIDriver | undefined))?.spec
        .tokenRequests ?? [],
  );
  return [...projected, ...byDrivers].map(({ audience }) => audience ?? '');
}

/**
 * Other audiences take the verb `request-serviceaccounts-token-audience` on a resource named as the audience. Throws a
 * 403.
 */
export function restrictNodeAudiences(
  { lookups, authorizer }: { readonly lookups: Lookups; readonly authorizer: Authorizer },
  user: Requester,
  { namespace, name }: { readonly namespace: string; readonly name: string },
  { spec }: TokenRequest,
): void {
  if (nodeNameOf(user) === undefined) return;
  const refuse = (why: string) => forbidden({ group: '', resource: 'serviceaccounts' }, name, why);
  const [audience = '', ...more] = spec?.audiences ?? [];
  if (more.length > 0) throw refuse('node may only request 0 or 1 audiences');
  const pod = lookups.get('', 'pods', namespace, spec?.boundObjectRef?.name ?? '') as Pod | undefined;
  // An absent pod is the token request's own failure.
  if (pod === undefined || audiencesOf(pod, lookups).includes(audience)) return;
  const verb = 'request-serviceaccounts-token-audience';
  const asked = { user, verb, group: '', version: 'v1', resource: audience, subresource: '', namespace, name };
  if (authorizer.authorize(asked).decision === 'allow') return;
  throw refuse(
    `audience "${audience}" not found in pod spec volume, ${user.name} is not authorized to request tokens for this audience`,
  );
}
