/** CEL. Each expression is compiled alone, then evaluated: its value comes back as the message of a rule that fails. */
import { T, labels, definition } from '../seeds/parts.js';
import { CRDS, object, string, integer, define, type Scenario } from './scenario.js';

const EXPRESSIONS =
  String.raw`1 + 1 ;; 9223372036854775807 + 1 ;; 1 / 0 ;; -7 % 3 ;; 1u - 2u ;; 1.0 / 0.0 ;; 1 < 1.5 ;; 1 == 1.0 ;; dyn(1) == 1.0
1 + 1.0 ;; 1e21 ;; 100000000.0 ;; 0.00001 ;; int(1e30) ;; int('0x1') ;; int('+1') ;; uint(-1) ;; double('1e3')
double('inf') ;; bool('T') ;; string(b'\xff') ;; size('😀') ;; size(b'é') ;; 'é' < 'z' ;; [1, 'a'].size()
{'a': 1, 'b': 'c'}.size() ;; {'a': 1}.b ;; {'a': 1, 'a': 2}.size() ;; [1][1] ;; type(1) == int ;; true || 1 / 0 == 1
1 / 0 == 1 || true ;; null == null ;; has(self.s) ;; has(self.none) ;; self.?s.orValue('d')
self.m[?'z'].hasValue() ;; optional.of(1).optMap(x, x + 1).value() ;; optional.none().value()
optional.ofNonZeroValue('').hasValue() ;; [?optional.none(), 1].size() ;; [1, 2].first().value()
[1, 2].exists_one(x, x > 1) ;; [1, 2].map(x, x > 1, x * 2)[0] ;; [1, 2].all(i, v, i < v)
{'a': 1}.exists(k, v, v == 1) ;; [1, 2].existsOne(i, v, v == 1) ;; [1, 2].transformList(i, v, i + v)[1]
{'a': 1}.transformMap(k, v, v + 1).a ;; {'a': 'b'}.transformMapEntry(k, v, {v: k}).b ;; cel.bind(a, 1, a + 1)
math.greatest(1, 2) ;; base64.encode(b'a') ;; [2, 1].isSorted() ;; [1, 2].sum() ;; [1.5].min()
[1].filter(x, x > 1).max() ;; [1, 2, 1].lastIndexOf(1) ;; ['a'].indexOf('b') ;; [duration('1s')].sum()
[2, 1].sort()[0] ;; [[1]].flatten()[0] ;; [1, 2].slice(0, 1)[0] ;; [1, 2].reverse()[0] ;; sets.contains([1, 2], [1])
sets.equivalent([1], [1, 1]) ;; sets.intersects([1], [2]) ;; 'abc'.charAt(3) ;; 'abc'.charAt(4) ;; '😀b'.indexOf('b')
'abc'.indexOf('c', 9) ;; 'abc'.lastIndexOf('') ;; 'É'.lowerAscii() ;; 'aaa'.replace('a', 'b', 2)
'ab'.replace('', '-') ;; 'a,b,c'.split(',', 2)[1] ;; 'ab'.split('').size() ;; 'abc'.substring(2, 1)
' a\u00a0'.trim() ;; ['a', 'b'].join('-') ;; 'abc'.reverse() ;; strings.quote('a\n')
'%d %s %.2f %x %b %o'.format([1, 'a', 1.005, 255, 5, 8]) ;; '%e'.format([1234.5]) ;; '%s'.format([[1, 2]])
'%s'.format([{'a': 1.5}]) ;; '%f'.format([1234567.0]) ;; '%d'.format(['a']) ;; '%s'.format([duration('90m')])
'a1b22'.find('[0-9]+') ;; 'a1b22'.findAll('[0-9]+', 1).size() ;; 'a'.matches('(') ;; 'a'.matches('(?=a)')
'a'.find('(') ;; matches('a', '^\\pL$') ;; duration('1h30m') ;; duration('1d') ;; duration('1.5s').getMilliseconds()
duration('-90m').getHours() ;; timestamp('2020-01-01T00:00:00+02:00') ;; timestamp('x')
timestamp('2020-01-01T00:00:00.5Z') + duration('1ns')
timestamp('2020-01-01T00:00:00Z').getHours('America/New_York')
timestamp('2020-01-01T00:00:00Z').getDayOfYear('-01:00') ;; timestamp(0).getDayOfWeek()
int(timestamp('2020-01-01T00:00:00Z')) ;; isURL('/a') ;; isURL('a')
url('https://u@[::1]:8/a b?x=1&x=2').getHost() ;; url('https://h.example/a b').getEscapedPath()
url('https://h.example/?x=1&x=2').getQuery().x[1] ;; url('https://H.example:443').getPort()
url('HTTPS://H.example').getHostname() ;; url('x').getScheme() ;; isQuantity('1.5Gi') ;; isQuantity('1K')
isQuantity('Mi') ;; quantity('1.5').isInteger() ;; quantity('1.5').asInteger()
quantity('1Gi').asApproximateFloat() ;; quantity('1k').add(1).sub(quantity('1m')).isLessThan(quantity('2k'))
quantity('1000m') == quantity('1') ;; quantity('-1').sign() ;; sign(quantity('-1'))
quantity('1').compareTo(quantity('2')) ;; quantity('1000m').isInteger() ;; isIP('01.2.3.4')
isIP('::ffff:1.2.3.4') ;; ip('2001:DB8::1') ;; ip.isCanonical('2001:DB8::1') ;; ip('::1').family()
ip('224.0.0.1').isLinkLocalMulticast() ;; ip('10.0.0.1').isGlobalUnicast() ;; isCIDR('1.2.3.4/8')
cidr('1.2.3.4/8').masked() ;; cidr('10.0.0.0/8').containsIP('10.0.0.1')
cidr('10.0.0.0/8').containsCIDR(cidr('10.0.0.0/7')) ;; cidr('::/0').prefixLength() ;; cidr('1.2.3.4/8').ip()
format.dns1123Label().validate('A').value()[0] ;; format.named('uuid').hasValue() ;; format.named('x').hasValue()
format.uri().validate('a').hasValue() ;; format.datetime().validate('x').value()[0]
format.qualifiedName().validate('a/b').hasValue() ;; format.dns1035LabelPrefix().validate('a-').hasValue()
isSemver('1.0.0') ;; self.i + 1 ;; self.f + 1.0 ;; self.t.getFullYear() ;; self.d > duration('1s') ;; size(self.b)
type(self.e) == string ;; self.set == [2, 1] ;; (self.set + [2, 3]).size() ;; self.x__dash__y ;; self.__namespace__
self.namespace ;; self.m.a ;; self.m.z ;; 'a' in self.m ;; self == self
authorizer.path('/').check('get').allowed()`.split(/ ;; |\n/);

export const cel: Scenario = async (server, step) => {
  const short = { ...string, maxLength: 9 };
  const properties = {
    s: short,
    i: integer,
    f: { type: 'number' },
    t: { ...string, format: 'date-time' },
    d: { ...string, format: 'duration' },
    b: { ...short, format: 'byte' },
    e: { 'x-kubernetes-int-or-string': true },
    set: { type: 'array', maxItems: 9, items: integer, 'x-kubernetes-list-type': 'set' },
    'x-y': integer,
    namespace: integer,
    m: { type: 'object', maxProperties: 9, additionalProperties: short },
  };
  const data = { s: 's', i: 1, f: 1, t: T, d: '1h', b: 'eA==', e: 'e', set: [1, 2], 'x-y': 1, namespace: 2, m: labels };
  const taken = new Map<string, string>();
  const schema = (e: string) =>
    object(properties, {
      'x-kubernetes-validations': [{ rule: `size(string(${e})) < 0`, messageExpression: `string(${e})` }],
    });
  for (const [i, e] of EXPRESSIONS.entries()) {
    const { code } = await step(
      'compile ' + e,
      'POST',
      CRDS + '?dryRun=All',
      definition('cels', object({ spec: schema(e) })),
    );
    if (code === 201) taken.set(`e${i}`, e);
  }
  const url = await define(
    server,
    definition('cels', object(Object.fromEntries([...taken].map(([field, e]) => [field, schema(e)])))),
  );
  for (const [field, e] of taken)
    await step('evaluate ' + e, 'POST', url + '?dryRun=All', {
      apiVersion: 'example.com/v1',
      kind: 'Cel',
      metadata: { name: 'x' },
      [field]: data,
    });
};
