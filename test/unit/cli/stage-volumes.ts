/** Stands in for the nodes that have a project's volumes, each on its own machine. */
import { PERSISTENTVOLUMECLAIMS as CLAIMS } from '../../../src/api/resource.js';
import type { Json } from '../compose/project.js';
import type { useStage } from './compose-stage.js';

interface Volume {
  readonly claim: string;
  readonly uid: string;
  text: string;
  readonly points: { atMs: number; cause: string; version: string; text: string }[];
  calledOff?: number;
  turn: Promise<unknown>;
}

export async function standInForVolumes({ stage, list }: ReturnType<typeof useStage>) {
  const volumes: Volume[] = [];
  for (const { metadata } of await list(CLAIMS)) {
    const spec = { volumeName: `pv-${metadata.uid}` };
    await stage.cluster.client.patch(CLAIMS, stage.namespace, metadata.name, 'merge', { spec });
    volumes.push({ claim: metadata.name, uid: metadata.uid, text: '', points: [], turn: Promise.resolve() });
  }
  const nodes = {
    /** Runs when a rewind is about to change that volume. */
    beforeRewind: (_claim: string): unknown => undefined,
    write: (text: string) => volumes.forEach((one) => (one.text = text)),
    texts: () => [...new Set(volumes.map(({ text }) => text))].join(' and '),
    settled: () => Promise.allSettled(volumes.map(({ turn }) => turn)),
  };
  let nowMs = Date.now();
  const pointOf = (one: Volume, atMs: number) => one.points.find((point) => point.atMs === atMs);

  function rewind(one: Volume, toMs: number, { atMs, version, isReturn }: Json): Promise<unknown> {
    if (isReturn) one.calledOff = toMs;
    const work = async () => {
      if (one.calledOff === atMs) throw new Error('the rewind was cancelled');
      if (!isReturn) await nodes.beforeRewind(one.claim);
      const point = pointOf(one, toMs);
      if (!point || pointOf(one, atMs)) return;
      one.points.push({ atMs, cause: 'rewind', version, text: one.text });
      one.text = point.text;
    };
    return (one.turn = one.turn.then(work, work));
  }

  stage.data = async (action, body) => {
    nowMs = Math.max(nowMs + 2, Date.now());
    if (action === 'points') {
      const claims = volumes.map(({ claim, uid, points }) => ({
        claim,
        uid,
        points,
        createdMs: 0,
        project: 'shop',
        node: 'n',
      }));
      return { nowMs, claims };
    }
    if (action === 'changed')
      return { changed: volumes.flatMap((one) => (pointOf(one, body.atMs)?.text === one.text ? [] : one.claim)) };
    if (action === 'take') for (const one of volumes) one.points.push({ ...body, atMs: nowMs, text: one.text });
    const rewinds = (action === 'rewind' ? body.targets : []).map(({ claim, toMs }: Json) =>
      rewind(
        volumes.find((one) => one.claim === claim)!,
        toMs,
        body,
      ),
    );
    const atMs = nowMs;
    const failures = (await Promise.allSettled(rewinds)).flatMap((one) =>
      one.status === 'rejected' ? one.reason.message : [],
    );
    return { atMs, failures, uncopied: [] };
  };
  return nodes;
}
