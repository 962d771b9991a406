import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { withSharedShapes } from '../../../scripts/release.d/shared-shapes.mjs';

describe('object literals of the bundle', () => {
  it('are changed where they begin with a spread, at any depth', () => {
    assert.equal(withSharedShapes('f("ü😀",{...a,b:{...c}})'), 'f("ü😀",{...null,...a,b:{...null,...c}})');
  });

  it('are told from patterns, lists and texts', () => {
    const program = 'let{...a}=b;({...a}=b);f(({...c})=>[...c],"{...d}",`{...e}`,/{...f}/,{g,...h},{})';
    assert.equal(withSharedShapes(program), program);
  });

  it('make objects that share their hidden class', () => {
    const making = 'const a={x:1},all=Array.from({length:1000},(_,y)=>Object.freeze({...a,y}));';
    const program = `${withSharedShapes(making)}%HaveSameMap(all[998],all[999])+JSON.stringify(all[999])`;
    const said = execFileSync(process.execPath, ['--allow-natives-syntax', '-p', program], { encoding: 'utf8' });
    assert.equal(said, 'true{"x":1,"y":999}\n');
  });
});
