/** Base images that only the node's Docker Engine has, as after `docker build` or `docker load` there. */
import type { BuildLab } from '../../e2e/harness/builds.js';
import { BASE } from '../../e2e/harness/builds.js';
import { prints } from './reference.js';

export function baseImages({ cluster, builds }: BuildLab): void {
  const docker = async (...words: string[]) => (await cluster.lab.docker(1, ...words)).trim();
  async function commit(word: string, ...changes: string[]): Promise<string> {
    await docker('run', '--name=local', '--network=none', BASE, 'sh', '-c', `echo ${word} >/word`);
    const id = await docker('commit', ...changes.map((one) => `--change=${one}`), 'local', 'local/base');
    await docker('rm', 'local');
    return id;
  }

  it('are used by their tag, also after it has moved', async () => {
    for (const word of ['one', 'two']) {
      await commit(word, 'ENV KEPT=yes', 'ONBUILD RUN echo ran >>/word');
      await builds(`FROM local/base\n${prints({ 'echo $(cat /word) $KEPT': `${word} ran yes` })}`);
    }
  });

  it('are used by their ID', async () => {
    const id = await commit('three');
    for (const name of [id, id.slice(7), id.slice(0, 19)])
      await builds(
        `FROM ${name}\nCOPY --from=${name} /word /again\n${prints({ 'echo $(cat /word /again)': 'three three' })}`,
      );
  });
}
