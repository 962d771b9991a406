/** `skein rollout undo`: the pods of a workload as they were at an earlier revision, as kubectl does it. */
import { stringifyJson } from '../../base/json.js';
import type { KubeObject } from '../../api/object.js';
import { pathOf, type HttpClient } from '../../client/http-client.js';
import { CliError } from '../failure.js';

const REVISION = 'deployment.kubernetes.io/revision';
const HASH = 'pod-template-hash';

type Template = Readonly<Record<string, unknown>> & {
  readonly metadata?: { readonly labels?: Readonly<Record<string, string>> };
};
type ReplicaSet = KubeObject & { readonly spec: { readonly template: Template } };
type Revision = KubeObject & { readonly revision: number; readonly data: unknown };

export interface Undone {
  readonly kind: string;
  readonly name: string;
  readonly path: string;
  readonly namespace: string;
}

/** Goes back to `revision`; 0 is the one before the present. */
export async function undo({ connection }: HttpClient, workload: Undone, revision: number): Promise<void> {
  const { kind, name, path, namespace } = workload;
  const object = await connection.json<KubeObject & { spec?: { paused?: boolean } }>({ path });
  if (object.spec?.paused) {
    throw new CliError(
      `you cannot rollback a paused deployment; resume it first with 'kubectl rollout resume' and try again`,
    );
  }
  const resource = kind === 'Deployment' ? 'replicasets' : 'controllerrevisions';
  const listPath = pathOf({ group: 'apps', version: 'v1', resource, kind: '', namespaced: true }, namespace);
  const { items } = await connection.json<{ items: readonly KubeObject[] }>({ path: listPath });
  const own = items.filter(({ metadata }) => metadata.ownerReferences?.some(({ uid }) => uid === object.metadata.uid));
  const numberOf = (one: KubeObject) =>
    kind === 'Deployment' ? Number(one.metadata.annotations?.[REVISION] ?? 0) : (one as Revision).revision;
  const target = chooseRevision(own.map(numberOf), revision);
  if (target === undefined) {
    throw new CliError(
      revision === 0
        ? `no rollout history found for ${kind.toLowerCase()} "${name}"`
        : `unable to find specified revision ${revision} in history`,
    );
  }
  const found = own.find((one) => numberOf(one) === target);
  if (kind === 'Deployment') {
    const patch = [{ op: 'replace', path: '/spec/template', value: withoutHash((found as ReplicaSet).spec.template) }];
    await connection.request({
      method: 'PATCH',
      path,
      body: stringifyJson(patch),
      contentType: 'application/json-patch+json',
    });
  } else {
    const body = stringifyJson((found as Revision).data);
    await connection.request({ method: 'PATCH', path, body, contentType: 'application/strategic-merge-patch+json' });
  }
}

/** Pure: the wanted one if it is there; for 0 the second newest. */
export function chooseRevision(present: readonly number[], wanted: number): number | undefined {
  if (wanted !== 0) return present.find((one) => one === wanted);
  return present.toSorted((a, b) => b - a)[1];
}

function withoutHash(template: Template): Template {
  const { [HASH]: _, ...labels } = template.metadata?.labels ?? {};
  return { ...template, metadata: { ...template.metadata, labels } };
}
