/** Says when an update leaves data behind. The claim stays, but its service would start empty without a word. */
import type { KubeObject } from '../../api/object.js';
import { isRecord } from '../../base/is-record.js';
import type { Context } from './draft.js';
import { objectName, ORIGIN_ANNOTATION, parseNote, SERVICE_LABEL } from './names.js';
import { templateOf } from '../../api/pod-template.js';

const claimsOf = (workload: KubeObject): string[] =>
  (templateOf(workload)?.spec?.volumes ?? []).flatMap((one) => one.persistentVolumeClaim?.claimName ?? []);

const serviceOf = ({ metadata }: KubeObject) => metadata.labels?.[SERVICE_LABEL] ?? '';

/** Two directories of the same name are one project, and an `up` in one leaves the objects of the other alone. */
function isFromElsewhere({ metadata }: KubeObject, { project }: Context): boolean {
  const origin = parseNote(metadata.annotations?.[ORIGIN_ANNOTATION]);
  // A commit replaces all services, wherever they came from.
  return !project.commit && isRecord(origin) && origin['directory'] !== project.directory;
}

export function warnOfDroppedClaims(context: Context, workloads: readonly KubeObject[]): void {
  const { root, claims, options, project } = context;
  const services = root.get('services');
  const written = new Map(services.entries().map(([key, field]) => [objectName(key), field]));
  const disabled = new Set(Array.from(project.disabled.keys(), objectName));
  const used = new Set(workloads.flatMap(claimsOf));
  const users = new Map(options.existing?.flatMap((one) => claimsOf(one).map((claim) => [claim, one] as const)));
  // After `down`, no workload says what it has mounted. A new claim may then be taking the place of an old one.
  const addsClaim = [...used].some((name) => claims.isOwn(name) && !claims.withData.has(name));
  for (const [name, claim] of claims.withData) {
    if (used.has(name)) continue;
    const user = users.get(name);
    const service = user && written.get(serviceOf(user));
    const text = `mounts the volume ${name}; that keeps its data, which no other volume gets`;
    if (service) service.warnOfData(`it no longer ${text}`);
    else if ((user ? !disabled.has(serviceOf(user)) : addsClaim) && !isFromElsewhere(user ?? claim, context))
      services.warnOfData(`none of these ${text}`);
  }
}
