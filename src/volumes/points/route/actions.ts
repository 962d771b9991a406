/** What each action of the route does. The caller has been authorized for it in the namespace. */
import * as z from 'zod/mini';
import { ApiError, badRequest, forbidden, serviceUnavailable } from '../../../api/errors.js';
import { dns1123Label } from '../../../api/names.js';
import {
  invalidField,
  matching,
  optionalFlag,
  text,
  texts,
  type Fields,
  type ValuesOf,
} from '../../../api/node-calls/fields.js';
import { PERSISTENTVOLUMECLAIMS } from '../../../api/resource.js';
import { PROJECT_LABEL } from '../../../api/skein/compose-labels.js';
import { ANNOTATION, annotationOf, requestOf } from '../../../api/storage/claims.js';
import { POINT_CAUSES, REWOUND, pointSource, type ClaimPoints, type DataAction } from '../../../api/storage/points.js';
import type { NamespacePoints, RewindTarget } from '../../../api/storage/points.js';
import { trashIdOf } from '../../../api/storage/trash.js';
import { withTimeout } from '../../../base/timeout.js';
import { isRecord } from '../../../base/is-record.js';
import { errorText } from '../../../base/log.js';
import { NodeCallError } from '../../../client/node-calls/calls.js';
import { find, locate, type Located, type Place, type Scope } from './claims.js';
import { listTrash, restoreEntry } from './project-trash.js';

type Placed = Located & { readonly place: Place };

const LIST_MS = 15_000;
const version = matching(/^[a-z0-9]{0,12}$/);
const time = z.int().check(z.positive());
const target = z.object({ claim: text, uid: text, toMs: time, isCopy: z.optional(z.boolean()) });

export const tooMany = (): ApiError =>
  new ApiError(429, 'TooManyRequests', 'too many requests about volumes are running');

function parsed<F extends Fields>(body: Buffer, fields: F): ValuesOf<F> {
  let value: unknown;
  try {
    value = JSON.parse(body.toString() || '{}');
  } catch (error) {
    throw badRequest('the body is not JSON', error);
  }
  const invalid = isRecord(value) ? invalidField(fields, value) : 'body';
  if (invalid !== undefined) throw badRequest(`the ${invalid} is missing or malformed`);
  return value as ValuesOf<F>;
}

const isPlaced = (one: Located): one is Placed => one.place !== undefined;
const byNode = (located: readonly Located[]) => [...Map.groupBy(located.filter(isPlaced), ({ place }) => place.node)];
const volumesOf = (group: readonly Placed[]) => group.map(({ place }) => place.volume);
const claimsAmong = (group: readonly Placed[], volumes: readonly string[]) =>
  group.filter(({ place }) => volumes.includes(place.volume)).map(({ claim }) => claim.metadata.name);

function named(all: readonly Located[], name: string, uid?: string): Placed {
  const found = all.find(({ claim: { metadata } }) => metadata.name === name && (uid ?? metadata.uid) === metadata.uid);
  if (!found) throw badRequest(`the claim ${name} does not exist, or was created again`);
  if (!isPlaced(found)) throw badRequest(`the claim ${name} has no points: ${found.refusal}`);
  return found;
}

async function listOn(scope: Scope, node: string, group: readonly Placed[], withSizes: boolean) {
  if (!group[0]?.place.isReady) throw new Error(`node ${node} is not ready`);
  const parameters = {
    volumes: volumesOf(group),
    withSizes,
    copies: volumesOf(group.filter(({ place }) => place.isCopy)),
  };
  return withTimeout(scope.clock, LIST_MS, (signal) => scope.calls.call(node, 'points.list', parameters, { signal }));
}

async function listPoints(scope: Scope, withSizes: boolean): Promise<NamespacePoints> {
  const located = await locate(scope);
  const lists = byNode(located).map(async ([node, group]) => {
    const [answer] = await Promise.allSettled([listOn(scope, node, group, withSizes)]);
    return [node, answer] as const;
  });
  const answers = new Map(await Promise.all(lists));
  const claims = located.map(({ claim: { metadata }, place, refusal }): ClaimPoints => {
    const { name: claim, uid, creationTimestamp = '', labels, annotations } = metadata;
    const known = {
      claim,
      uid,
      createdMs: Date.parse(creationTimestamp),
      project: labels?.[PROJECT_LABEL],
      rewoundMs: /^\d{1,15}$/.test(annotations?.[REWOUND] ?? '') ? Number(annotations?.[REWOUND]) : undefined,
      points: [],
    };
    const answer = place && answers.get(place.node);
    if (!answer) return { ...known, refusal };
    const at = { ...known, node: place.node, isShared: place.isShared, isCopy: place.isCopy };
    if (answer.status === 'rejected') {
      const isOld = answer.reason instanceof NodeCallError && answer.reason.code === 'ERR_UNSUPPORTED';
      return { ...at, refusal: errorText(answer.reason), isUnknown: !isOld };
    }
    const { points, refusals, isShort, unscheduled = [] } = answer.value;
    return {
      ...at,
      isShort,
      ...(unscheduled.includes(place.volume) && { isUnscheduled: true }),
      refusal: refusal ?? refusals.find(({ volume }) => volume === place.volume)?.why,
      points: points.flatMap(({ volume, atMs, version: mark, bytes, ...point }) => {
        const cause = POINT_CAUSES.find((one) => one === point.cause);
        return volume === place.volume && cause && z.validate(time, atMs) ? { atMs, cause, version: mark, bytes } : [];
      }),
    };
  });
  return { nowMs: Math.floor(scope.clock.nowMs()), claims };
}

/** Each node goes on whatever happens on the others. `failures` are sentences. */
async function onEachNode(
  located: readonly Located[],
  work: (node: string, group: Placed[]) => Promise<readonly string[]>,
) {
  const outcomes = byNode(located).map(([node, group]) =>
    work(node, group).then(
      (volumes) => ({ uncopied: claimsAmong(group, volumes), failures: [] }),
      (error: unknown) => ({
        uncopied: [],
        failures: [`${claimsAmong(group, volumesOf(group)).join(', ')}: ${errorText(error)}`],
      }),
    ),
  );
  const all = await Promise.all(outcomes);
  return { uncopied: all.flatMap(({ uncopied }) => uncopied), failures: all.flatMap(({ failures }) => failures) };
}

async function take(scope: Scope, body: Buffer) {
  const asked = parsed(body, { claims: texts, cause: matching(/^(update|manual)$/), version });
  const all = await locate(scope);
  const located = [...new Set(asked.claims)].map((name) => named(all, name));
  for (const { claim, refusal } of located)
    if (refusal !== undefined) throw badRequest(`the claim ${claim.metadata.name} gets no points: ${refusal}`);
  const atMs = Math.floor(scope.clock.nowMs());
  const outcome = await onEachNode(located, (node, group) =>
    scope.calls.call(node, 'points.take', {
      volumes: volumesOf(group),
      atMs,
      cause: asked.cause,
      version: asked.version,
    }),
  );
  return { atMs, ...outcome };
}

async function changed(scope: Scope, body: Buffer) {
  const { claims, atMs } = parsed(body, { claims: texts, atMs: time });
  const all = await locate(scope);
  const located = [...new Set(claims)].map((name) => named(all, name));
  const answers = byNode(located).map(async ([node, group]) => {
    if (group.some(({ place }) => place.isCopy || !place.isReady)) throw badRequest(`node ${node} is not ready`);
    return claimsAmong(group, await scope.calls.call(node, 'points.changed', { volumes: volumesOf(group), atMs }));
  });
  return { changed: (await Promise.all(answers)).flat() };
}

async function rewind(scope: Scope, body: Buffer) {
  const fields = { targets: z.array(target), atMs: time, version, isReturn: z.optional(z.boolean()) };
  const { targets, atMs, version: mark, isReturn } = parsed(body, fields);
  if (new Set(targets.map(({ claim }) => claim)).size < targets.length) throw badRequest('a claim is named twice');
  // A point of the future would never expire.
  if (atMs > scope.clock.nowMs() + 3_600_000) throw badRequest('the time of the rewind is in the future');
  const all = await locate(scope);
  const wanted = targets.map(({ claim, uid, ...rest }) => ({ ...named(all, claim, uid), ...rest }));
  return onEachNode(wanted, (node) => {
    // The writer may come back with the rewound data.
    if (isReturn && wanted.some(({ place, isCopy }) => place.node === node && place.isCopy && !isCopy))
      return Promise.reject(new Error('the machine that was rewinding it is lost'));
    const own = wanted
      .filter(({ place }) => place.node === node)
      .map(({ place, toMs }) => ({ volume: place.volume, toMs, orCopy: place.isCopy }));
    return scope.calls.call(node, 'points.rewind', { targets: own, atMs, version: mark, isReturn });
  });
}

/** Gives a point to a new claim, which must wait for exactly that. */
async function copy(scope: Scope, from: RewindTarget, namespace: string, name: string) {
  if (dns1123Label(namespace).length > 0) throw badRequest('the namespace is malformed');
  if (!scope.mayCreateIn(namespace))
    throw forbidden(PERSISTENTVOLUMECLAIMS, name, `a copy needs the right to create claims in ${namespace}`);
  const { place, claim: original } = named(await locate(scope), from.claim, from.uid);
  const claim = await find(scope.client, PERSISTENTVOLUMECLAIMS, namespace, name);
  const isWaiting = claim && !claim.spec?.volumeName && !claim.metadata.deletionTimestamp;
  const isLike = (one: typeof original) =>
    one.spec?.storageClassName === original.spec?.storageClassName && requestOf(one).compare(requestOf(original)) >= 0;
  if (!isWaiting || !isLike(claim) || trashIdOf(claim) !== pointSource(from).name)
    throw badRequest(`the claim ${namespace}/${name} does not wait for that point`);
  if (annotationOf(claim, ANNOTATION.selectedNode) !== place.node)
    throw badRequest(`the claim ${namespace}/${name} does not wait on node ${place.node}, which has the point`);
  const as = `pvc-${claim.metadata.uid}`;
  await scope.calls.call(place.node, 'points.copy', {
    volume: place.volume,
    toMs: from.toMs,
    orCopy: place.isCopy,
    as,
    bytes: requestOf(claim).value,
  });
  return {};
}

/** The writer comes first, so that it sends no point again. */
async function drop(scope: Scope, claims: readonly string[]) {
  const all = await locate(scope);
  const failures: string[] = [];
  for (const { place, claim } of claims.map((name) => named(all, name)))
    for (const node of new Set([place.node, ...place.homes]))
      await scope.calls.call(node, 'points.drop', { volumes: [place.volume] }).catch((error: unknown) => {
        if (error instanceof NodeCallError && error.code === 'ERR_UNSUPPORTED') return;
        failures.push(`${claim.metadata.name}: node ${node} keeps its points: ${errorText(error)}`);
      });
  return { failures };
}

const ACTIONS: Readonly<Record<DataAction, (scope: Scope, body: Buffer) => Promise<unknown>>> = {
  points: (scope, body) => listPoints(scope, parsed(body, { withSizes: optionalFlag }).withSizes === true),
  take,
  changed,
  rewind,
  copy(scope, body) {
    const { from, namespace, claim } = parsed(body, { from: target, namespace: text, claim: text });
    return copy(scope, from, namespace, claim);
  },
  drop: (scope, body) => drop(scope, parsed(body, { claims: texts }).claims),
  trash: listTrash,
  restore: (scope, body) => restoreEntry(scope, parsed(body, { node: text, id: text, claim: text })),
};

export async function answer(scope: Scope, action: DataAction, body: Buffer): Promise<unknown> {
  try {
    return await ACTIONS[action](scope, body);
  } catch (error) {
    if (error instanceof ApiError) throw error;
    throw (error instanceof NodeCallError && error.status < 500 ? badRequest : serviceUnavailable)(errorText(error));
  }
}
