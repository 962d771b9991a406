/**
 * Whether the user has changed a service. A Job's name is a hash of its translation, which also changes with the
 * release and the cluster, and must not decide whether it runs again. Pure.
 */
import type { KubeObject } from '../../../api/object.js';
import { showsCommands } from '../../../api/previous-release.js';
import { revealed, variablesSecretOf, wordsSecretOf } from '../../../api/skein/hidden-words.js';
import type { ConfigMap, Container } from '../../../api/types/core-v1.js';
import { sameJson } from '../../../base/same-json.js';
import { mayHoldData } from '../../translate/binds.js';
import { recordedImages } from '../../translate/images.js';
import { objectName } from '../../translate/names.js';
import { identityOf, type ServicePlan } from '../../translate/translate.js';
import { containersOf, hasFailed, hasFinished, isData, serviceOf, templateOf } from './changes.js';
import { mountedFiles } from '../observation/mounted-files.js';
import { restorable } from './restorable.js';
import { originOf, withOrigin } from './origins.js';

export type Edit = 'definition' | 'image' | 'variables' | 'files';

/** What one container gets from the user's files. Contents are in Base64, whichever kind of object has them. */
function inputsOf(workload: KubeObject, container: Container, objects: readonly KubeObject[]) {
  const dataOf = (kind: string, name: string | undefined) => {
    const found = objects.find((one) => one.kind === kind && one.metadata.name === name) as ConfigMap | undefined;
    const texts = Object.entries(found?.data ?? {}).map(
      ([key, text]) => [key, kind === 'Secret' ? text : Buffer.from(text).toString('base64')] as const,
    );
    return new Map([...texts, ...Object.entries(found?.binaryData ?? {})]);
  };
  const files = new Map<string, string>();
  const storage = new Map<string, string>();
  for (const { name, mountPath } of container.volumeMounts ?? []) {
    const volume = templateOf(workload)?.spec?.volumes?.find((one) => one.name === name);
    if (volume?.persistentVolumeClaim) storage.set(`claim ${mountPath}`, volume.persistentVolumeClaim.claimName);
    if (volume?.hostPath && mayHoldData(volume.hostPath.path)) storage.set(`path ${mountPath}`, volume.hostPath.path);
  }
  const contents = new Map<string, ReadonlyMap<string, string>>();
  for (const { path, object } of mountedFiles(templateOf(workload) ?? {}, container)) {
    const id = `${object.kind}/${object.name}`;
    if (!contents.has(id)) contents.set(id, dataOf(object.kind, object.name));
    const content = contents.get(id)?.get(object.key);
    // A file that only keeps an empty directory is no input.
    if (content && !/\/\.(gitkeep|keep|skein-directory)$/.test(path))
      files.set(path, `${files.get(path) ?? ''}${content}`);
  }
  const variables = Object.fromEntries(dataOf('Secret', variablesSecretOf(container)));
  const words = Object.fromEntries(dataOf('Secret', wordsSecretOf(container)));
  const image = [...recordedImages([workload])].find(([key]) => objectName(key) === container.name)?.[1];
  return { files: Object.fromEntries(files), storage, variables, words, image };
}

/** As a pod that hides nothing would have it. */
function programOf({ command = [], args = [], workingDir = '' }: Container, words: Record<string, string>) {
  const valueOf = (key: string) =>
    Buffer.from(words[key] ?? '', 'base64')
      .toString()
      .replaceAll('$', () => '$$');
  return [revealed(command, valueOf), revealed(args, valueOf), workingDir];
}

const hidesNothing = (workload: KubeObject) => showsCommands(containersOf(workload));

/** Whether the workload shows its commands, and the files still say the same. */
const isShownAsWritten = ({ wholeDefinition }: ServicePlan, live: KubeObject) =>
  wholeDefinition !== undefined && originOf(live)?.definition === wholeDefinition && hidesNothing(live);

/** For a workload without a noted `definition`, that edit covers only its command and the sources of its mounts. */
export function editsOf(service: ServicePlan, live: KubeObject, existing: readonly KubeObject[]): Set<Edit> {
  const edits = new Set<Edit>();
  const noted = originOf(live)?.definition;
  const isCompared = noted !== undefined && !isShownAsWritten(service, live);
  if (isCompared && noted !== originOf(service.workload)?.definition) edits.add('definition');
  // A Job that has finished is on no network any more.
  const networks = hasFinished(live) ? undefined : originOf(live)?.networks;
  if (networks !== undefined && networks !== originOf(service.workload)?.networks) edits.add('definition');
  for (const { service: key, reference } of service.images) {
    const [was, is] = [live, service.workload].map((one) =>
      containersOf(one).find(({ name }) => name === objectName(key)),
    );
    if (!was || !is) return edits.add('definition');
    const old = inputsOf(live, was, existing);
    const now = inputsOf(service.workload, is, service.objects);
    const isRemounted = [...old.storage].some(([place, source]) => (now.storage.get(place) ?? source) !== source);
    if (isRemounted || (noted === undefined && !sameJson(programOf(was, old.words), programOf(is, now.words))))
      edits.add('definition');
    if (isCompared && !sameJson(old.words, now.words)) edits.add('definition');
    const hasMoved = old.image && now.image && was.image !== is.image && old.image.id !== now.image.id;
    if (hasMoved || (was.image !== reference && !was.image?.startsWith(`${reference}@`))) edits.add('image');
    if (!sameJson(old.variables, now.variables)) edits.add('variables');
    if (!sameJson(old.files, now.files)) edits.add('files');
  }
  return edits;
}

function dataNamesOf(workload: KubeObject): (string | undefined)[] {
  const sources = (templateOf(workload)?.spec?.volumes ?? []).flatMap(({ projected }) => projected?.sources ?? []);
  return [
    ...containersOf(workload).flatMap(({ envFrom = [] }) => envFrom.map(({ secretRef }) => secretRef?.name)),
    ...sources.map(({ secret, configMap }) => (secret ?? configMap)?.name),
  ];
}

/** The service with the Job that is deployed, unless the user has changed it or it has failed. */
export function withDeployedJob(service: ServicePlan, existing: readonly KubeObject[]): ServicePlan {
  const { workload } = service;
  if (workload.kind !== 'Job' || existing.some((one) => identityOf(one) === identityOf(workload))) return service;
  const live = existing
    .filter((one) => one.kind === 'Job' && serviceOf(one) === serviceOf(workload) && !one.metadata.deletionTimestamp)
    .find((one) => !hasFailed(one) && editsOf(service, one, existing).size === 0);
  const origin = originOf(workload);
  if (!live || !origin) return service;
  const data = existing
    .filter((one) => isData(one) && dataNamesOf(live).includes(one.metadata.name))
    .map(
      (one) =>
        service.objects.find((own) => identityOf(own) === identityOf(one)) ?? {
          ...one,
          metadata: restorable(one).metadata,
        },
    );
  const isReplaced = (one: KubeObject) => isData(one) && dataNamesOf(workload).includes(one.metadata.name);
  const objects = [...data, ...service.objects.filter((one) => !isReplaced(one))];
  // Such a Job stays as it is, so that it does not run again.
  const isShown = hidesNothing(live) && !hidesNothing(workload);
  const definition = isShown ? service.wholeDefinition : origin.definition;
  return { ...service, workload: withOrigin(restorable(live), { ...origin, definition }), objects };
}
