import { join } from 'node:path';
import type { Cluster } from '../../e2e/harness/cluster.js';
import { must } from '../../e2e/harness/command.js';
import { copyImages } from '../../e2e/harness/containerd.js';
import { ROOT } from '../../e2e/harness/lab.js';
import { load } from '../compose-images.js';

/** Gives the first host the image `applications:skein`. */
export async function loadApplications(cluster: Cluster): Promise<void> {
  const script = join(ROOT, 'test/database/applications-image');
  await must(script, [], { timeoutMs: 900_000 });
  await load(cluster, [1], 'applications:skein', script, ['load']);
  await copyImages(cluster.lab, [1], ['applications:skein']);
}
