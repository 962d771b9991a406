/** What is built again and what is not, base images, and the keys of `build`. */
import assert from 'node:assert/strict';
import { openRegistry } from '../../e2e/harness/registry.js';
import { BASE, type BuildCase, type BuildLab } from '../../e2e/harness/builds.js';
import { ARCH, FROM, prints } from './reference.js';

/** A cache that misses one of these changes deploys the old content. */
export const CHANGES: Readonly<Record<string, (value: string) => readonly [string, BuildCase?]>> = {
  'a copied file of the same size': (value) => [`${FROM}COPY a /out\n`, { files: { a: value } }],
  'a file in a bind mount': (value) => [`${FROM}RUN --mount=source=a,target=/a cp /a /out\n`, { files: { a: value } }],
  'a file in the mounted context': (value) => [`${FROM}RUN --mount=target=/c cp /c/a /out\n`, { files: { a: value } }],
  'a file that a variable names': (value) => [
    `${FROM}ARG F=a\nRUN --mount=source=$F,target=/a cp /a /out\n`,
    { files: { a: value } },
  ],
  'a mounted stage': (value) => [
    `FROM scratch AS s\nCOPY a /\n${FROM}RUN --mount=from=s,target=/s cp /s/a /out\n`,
    { files: { a: value } },
  ],
  'a mounted stage without a name': (value) => [
    `${FROM}RUN echo ${value} >/a\n${FROM}RUN --mount=type=bind,from=0,source=/a,target=/a cp /a /out\n`,
  ],
  'a copied stage': (value) => [`FROM scratch AS s\nCOPY a /\n${FROM}COPY --from=s /a /out\n`, { files: { a: value } }],
  'a script in a here-document': (value) => [`${FROM}RUN <<END\ntrue\necho ${value} >/out\nEND\n`],
  'the input of a command': (value) => [`${FROM}RUN tail -n 1 >/out <<END\nsame\n${value}\nEND\n`],
  'a copied here-document': (value) => [`${FROM}COPY <<END /out\n${value}\nEND\n`],
  'an argument': (value) => [`${FROM}ARG V\nRUN echo $V >/out\n`, { build: { args: { V: value } } }],
  'an argument in a here-document': (value) => [
    `${FROM}ARG V\nCOPY <<END /out\n$V\nEND\n`,
    { build: { args: { V: value } } },
  ],
  'a mode': (value) => [`${FROM}COPY --chmod=${value} a /a\nRUN stat -c %a /a >/out\n`, { files: { a: '' } }],
  'an additional context': (value) => [
    `${FROM}RUN --mount=from=more,target=/m cp /m/a /out\n`,
    { files: { '../more/a': value }, build: { additional_contexts: { more: 'more' } } },
  ],
};

export function cacheAndOptions({ cluster, builds, fails, image }: BuildLab): void {
  const layers = async (dockerfile: string, one?: BuildCase) => {
    await builds(dockerfile, one);
    return (await image()).rootfs.diff_ids as string[];
  };
  const RANDOM = 'cat /proc/sys/kernel/random/uuid >>/random';

  it('makes the same image of the same files, and another with --no-cache', async () => {
    const [dockerfile, one] = [`${FROM}COPY a /\nRUN ${RANDOM}\n`, { files: { a: 'A' }, build: { labels: ['l=1'] } }];
    await builds(dockerfile, one);
    const first = await image();
    assert.match(await builds(dockerfile, one), /sent 0 of 1 blobs/);
    assert.deepEqual(await image(), first);
    assert.notEqual((await layers(dockerfile, { ...one, flags: ['--no-cache'] })).at(-1), first.rootfs.diff_ids.at(-1));
  });

  for (const [name, caseOf] of Object.entries(CHANGES)) {
    it(`builds again after a change of ${name}`, async () => {
      // The way back finds older layers in the cache.
      for (const value of ['600', '700', '600']) {
        const [dockerfile, one] = caseOf(value);
        await builds(dockerfile + prints({ 'cat /out': value }), one);
      }
    });
  }

  it('does not repeat a step whose mounted files are the same', async () => {
    const dockerfile = `${FROM}RUN --mount=source=a,target=/a ${RANDOM}\nCOPY b /\n`;
    const first = await layers(dockerfile, { files: { a: 'A', b: '1' } });
    assert.deepEqual((await layers(dockerfile, { files: { a: 'A', b: '2' } })).slice(0, -1), first.slice(0, -1));
  });

  it('keeps a cache mount between builds, also after a failure, and from other projects', async () => {
    const mounted = `${FROM}RUN --mount=type=cache,target=/kept`;
    await fails(`${mounted} touch /kept/mine && false`, /exit status 1/);
    await builds(`${mounted} test -e /kept/mine`);
    await builds(`${mounted} test ! -e /kept/mine`, { project: 'other' });
  });

  it('gives a namespace that is made again an empty cache', async () => {
    const mounted = `${FROM}RUN --mount=type=cache,target=/kept`;
    await builds(`${mounted} touch /kept/mine`, { project: 'reused' });
    await cluster.kubectlMust(1, ['delete', 'namespace', 'reused']);
    await builds(`${mounted} test ! -e /kept/mine`, { project: 'reused' });
  });

  it('takes additional contexts, hosts, arguments of several lines and no network', async () => {
    const build = {
      additional_contexts: { more: 'more', base: `docker-image://${BASE}` },
      extra_hosts: ['db=192.0.2.1'],
      args: { TLS_KEY: 'a\nb', TEXT: "c\n'd", HASH: '#1 ', EMPTY: '' },
    };
    await builds(
      `FROM base\nARG TLS_KEY TEXT HASH EMPTY=no\nCOPY --from=more . /more\nCOPY . /all\n` +
        prints({
          'ls -A /more': 'm',
          'ls -A /all': 'Dockerfile',
          'grep -c "192.0.2.1.db" /etc/hosts': '1',
          'echo $TLS_KEY $TEXT "$HASH.$EMPTY" | tr \\\' =': 'a b c =d #1 .',
        }),
      { build, files: { '../more/m': '', '../more/n': '', '../more/.dockerignore': 'n' } },
    );
    await builds(FROM + prints({ 'ip -o link | grep -c eth0': '0' }), { build: { network: 'none' } });
  });

  it('builds for another CPU where no step has to run on it', async () => {
    const other = ARCH === 'amd64' ? 'arm' : '386';
    await builds(
      `FROM --platform=$BUILDPLATFORM ${BASE} AS b\nARG TARGETARCH\n${prints({ 'echo $TARGETARCH': other })}FROM scratch\nCOPY --from=b /etc/group /\n`,
      { build: { platforms: [`linux/${other}`] } },
    );
    assert.equal((await image()).architecture, other);
  });

  it("starts from a private image with the project's pull secret, and not with another project's", async () => {
    const registry = await openRegistry(cluster.lab, 1, { 'team/base': 'ada:right' });
    try {
      const [byTag, byDigest] = [':1', `@${registry.digest}`].map(
        (end) => `FROM ${registry.address}/team/base${end}\nRUN true`,
      );
      await fails(byTag ?? '', /cannot get 127.0.0.1:5000\/team\/base:1/, { project: 'private' });
      const login = [`--docker-server=${registry.address}`, '--docker-username=ada', '--docker-password=right'];
      await cluster.kubectlMust(1, ['create', '-n', 'private', 'secret', 'docker-registry', 'login', ...login]);
      const patch = JSON.stringify({ imagePullSecrets: [{ name: 'login' }] });
      await cluster.kubectlMust(1, ['patch', '-n', 'private', 'serviceaccount', 'default', '-p', patch]);
      for (const dockerfile of [byTag, byDigest]) await builds(dockerfile ?? '', { project: 'private' });
      await fails(byTag ?? '', /cannot get/);
    } finally {
      registry.close();
    }
  });

  it("starts from an image of the project in the cluster's registry, and not from another project's", async () => {
    await builds(`${FROM}RUN echo mine >/mine`);
    await builds(`FROM skein.internal/shop/app\n${prints({ 'cat /mine': 'mine' })}`);
    await fails('FROM skein.internal/shop/app', /cannot get skein.internal\/shop\/app/, { project: 'other' });
  });
}
