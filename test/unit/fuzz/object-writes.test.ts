/** Extreme objects of every kind through the write path: each is stored or refused as the client's mistake, and what is stored can be served. */
import assert from 'node:assert/strict';
import { stringifyJson } from '../../../src/base/json.js';
import { seededRandom } from '../../../src/base/random.js';
import type { KubeObject } from '../../../src/api/object.js';
import { encodeProtobuf } from '../../../src/api/protobuf/encode.js';
import { KindRegistry, type ResourceInfo } from '../../../src/api/schema/registry.js';
import { createWritePipeline } from '../../../src/control/apiserver/pipeline.js';
import { tableFor } from '../../../src/control/apiserver/tables/table.js';
import { SYSTEM_USER } from '../../../src/control/apiserver/writes/executor.js';
import type { WriteRequest } from '../../../src/control/apiserver/writes/write-request.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { MemoryStore } from '../../simulator/memory-store.js';
import { ExtremeObjects } from './extreme-objects.js';
import { FUZZ_SCALE, FUZZ_SEED } from './fuzz.js';

/** Objects of each kind. Pods have most of the fields. */
const roundsOf = ({ kind }: ResourceInfo) => FUZZ_SCALE * (kind === 'Pod' ? 600 : 40);
/** CPU time for one request: far beyond a slow one, far below a quadratic one. */
const MAX_CPU_MS = 2_000;

describe('extreme objects in the write path', function () {
  this.timeout(120_000 * FUZZ_SCALE);
  const registry = KindRegistry.load();

  it('are stored or refused with a 4xx, and what is stored can be listed and deleted', async () => {
    const random = seededRandom(FUZZ_SEED);
    const objects = new ExtremeObjects(registry, random);
    const { executor } = createWritePipeline({ registry, random });
    /** The first input for each place that failed. */
    const failures = new Map<string, string>();
    const counts = { stored: 0, refused: 0 };
    let requests = 0;

    function attempt<T>(what: string, input: unknown, run: () => T): T | undefined {
      const before = process.cpuUsage();
      try {
        const result = run();
        assert.ok(process.cpuUsage(before).user / 1000 < MAX_CPU_MS, `${what} is too slow`);
        return result;
      } catch (error) {
        const place = String((error as Error).stack)
          .split('\n')
          .slice(0, 3)
          .join('\n');
        if (!failures.has(place)) failures.set(place, `${what} ${stringifyJson(input ?? null).slice(0, 600)}`);
        return undefined;
      }
    }

    for (const info of objects.kinds) {
      const store = new MemoryStore({
        clock: new ManualClock(),
        executor: (transaction, request) => {
          const { verb, resource, subresource, body } = request as WriteRequest;
          const reply = attempt(`${verb} ${resource}/${subresource}`, body?.toString(), () => {
            const answer = executor(transaction, request);
            // Kubernetes answers an apply with duplicate list keys with a 500, too.
            const { message = '' } = answer.body as { message?: string };
            assert.ok(answer.code < 500 || message.startsWith('failed to create typed patch object'), message);
            return answer;
          });
          return reply ?? { code: 500, body: undefined, warnings: [] };
        },
      });
      const write = async (of: ResourceInfo, part: Partial<WriteRequest>, object?: unknown) => {
        const id = String(++requests);
        const { code, body } = await store.write(id, {
          id,
          group: of.group,
          version: of.version,
          resource: of.resource,
          subresource: '',
          name: '',
          namespace: of.namespaced ? 'default' : '',
          user: SYSTEM_USER,
          dryRun: false,
          force: true,
          fieldManager: 'fuzz',
          fieldValidation: 'Warn',
          contentType: 'application/json',
          ...part,
          ...(object === undefined ? {} : { body: Buffer.from(stringifyJson(object)) }),
        });
        counts[code < 400 ? 'stored' : 'refused']++;
        if (code >= 400 || part.verb === 'delete') return undefined;
        attempt(`serving ${of.resource}`, body, () => {
          tableFor(of, [body as KubeObject], { includeObject: 'None', metaVersion: 'v1', nowMs: 0 });
          encodeProtobuf(body as object);
        });
        return body as KubeObject;
      };
      await write(registry.find('', 'v1', 'namespaces')!, { verb: 'create' }, { metadata: { name: 'default' } });
      await write(registry.find('', 'v1', 'serviceaccounts')!, { verb: 'create' }, { metadata: { name: 'default' } });

      for (let round = 0; round < roundsOf(info); round++) {
        const valid = objects.valid(info, `o${round}`);
        const name = valid.metadata.name ?? '';
        const creation: Partial<WriteRequest> =
          round % 4 === 0 ? { verb: 'patch', patch: 'apply', name } : { verb: 'create' };
        let stored = await write(info, creation, objects.mutated(info, valid));
        if (!stored) continue;
        if (info.subresources.has('status')) {
          const status = objects.mutated(info, stored, 'status');
          stored = (await write(info, { verb: 'update', name, subresource: 'status' }, status)) ?? stored;
        }
        const patch = objects.pick(['merge', 'strategic', undefined] as const);
        await write(
          info,
          { name, ...(patch ? { verb: 'patch', patch } : { verb: 'update' }) },
          objects.mutated(info, stored),
        );
        await write(info, { verb: 'delete', name });
      }
    }
    const found = [...failures].map(([place, input]) => `${place}\n  ${input}`);
    assert.ok(found.length === 0, `SKEIN_PROPERTY_SEED=${FUZZ_SEED}\n${found.join('\n\n')}`);
    assert.ok(counts.stored > counts.refused / 2 && counts.refused > counts.stored / 10, JSON.stringify(counts));
  });
});
