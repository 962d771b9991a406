import assert from 'node:assert/strict';
import { objectsOf, translate } from '../../../src/compose/translate/translate.js';
import { nativePath, portablePath } from '../../../src/compose/windows-paths.js';
import { read, type Json, type Sample } from './project.js';

function onWindows(sample: Sample, directory = 'C:\\Users\\me\\shop') {
  const { project, files, warn, warnings } = read({ ...sample, directory: portablePath(directory) });
  const translation = translate(project, files, { namespace: 'shop' }, warn);
  return { project, translation, warnings, text: JSON.stringify(objectsOf(translation)) };
}
const mounting = (source: string): Sample => ({
  files: {
    'compose.yaml': `services: {web: {image: nginx, volumes: ['${source}:/srv:ro']}}`,
    'site/index.html': 'welcome',
  },
});

describe('a Compose project on Windows', () => {
  it('keeps each path through its portable form', () => {
    for (const path of ['C:\\', 'D:\\a b\\c', '\\\\server\\share\\shop'])
      assert.equal(nativePath(portablePath(path)), path);
    assert.equal(nativePath('/home/me/a\\b'), '/home/me/a\\b');
  });

  for (const source of ['./site', '.\\site', '..\\shop\\site']) {
    for (const directory of ['C:\\shop', '\\\\server\\share\\shop']) {
      it(`is named after ${directory}, and copies ${source}`, () => {
        const { project, text, warnings } = onWindows(mounting(source), directory);
        assert.equal(project.name, 'shop');
        assert.ok(text.includes(btoa('welcome')));
        assert.doesNotMatch(warnings.join(), /does not exist/);
      });
    }
  }

  it('refuses to mount a folder of the laptop that is outside the project', () => {
    assert.throws(() => onWindows(mounting('D:\\photos')), /is a Windows path; write it relative to the project/);
    const long = 'services: {web: {image: nginx, volumes: [{type: bind, source: D:\\photos, target: /srv}]}}';
    assert.throws(() => onWindows({ files: { 'compose.yaml': long } }), /D:\\photos is outside the project/);
  });

  it('leaves a path of the nodes as it is', () => {
    assert.match(onWindows(mounting('/var/log')).text, /"hostPath":\{"path":"\/var\/log"/);
  });

  it('reads COMPOSE_FILE with semicolons, and files named with backslashes', () => {
    const files = {
      'compose.yaml': 'services: {web: {image: nginx}}',
      'more/extra.yaml': 'services: {web: {env_file: more\\web.env}}',
      'more/web.env': 'COLOR=green\r\n',
    };
    const { text } = onWindows({ files, env: { COMPOSE_FILE: 'C:\\Users\\me\\shop\\compose.yaml;more\\extra.yaml' } });
    assert.match(text, /"green"|Z3JlZW4=/);
  });

  it('gives Docker the paths of Windows', () => {
    const files = {
      'compose.yaml': 'services: {web: {build: {context: .\\app, dockerfile: docker\\Dockerfile}}}',
      'app/docker/Dockerfile': 'FROM scratch',
    };
    const [{ args }] = (onWindows({ files }).translation as Json).builds;
    assert.equal(args.at(-1), 'C:\\Users\\me\\shop\\app');
    assert.ok(args.includes('--file=C:\\Users\\me\\shop\\app\\docker\\Dockerfile'), args.join(' '));
  });
});
