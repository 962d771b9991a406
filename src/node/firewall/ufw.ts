/** Reads the rules that `ufw allow`, `deny`, `reject` and `limit` have made, from `iptables -S`. Pure. */
import type { IpFamily } from '../../base/ip-address.js';
import { addressCondition, deviceCondition, portCondition, ruleOf, type Condition, type Rule } from './policy.js';

function conditionOf(option: string, value: string): Condition | undefined {
  switch (option) {
    case '-s':
      return addressCondition('source', [value]);
    case '-d':
      return addressCondition('destination', [value]);
    case '-i':
      return deviceCondition(value);
    case '-p':
      return { on: 'protocol', name: value };
    case '--dport':
    case '--dports':
      return portCondition('port', value);
    case '--sport':
    case '--sports':
      return portCondition('source-port', value);
    default:
      return undefined;
  }
}

/** Rules that only log or count are left out, so a `limit` allows at any rate. */
function parseRule(line: string, family: IpFamily): Rule[] {
  // ufw writes no negations, and no spaces in comments.
  const words = line.split(' ').slice(2);
  const jump = words.indexOf('-j');
  const target = jump < 0 ? '' : (words[jump + 1] ?? '');
  const allows = target === 'ACCEPT' || target.endsWith('-user-limit-accept');
  if (!allows && target !== 'DROP' && target !== 'REJECT') return [];
  const conditions: (Condition | undefined)[] = [{ on: 'family', family }];
  for (let at = 0; at < jump; at += 2) {
    const [option = '', value = ''] = words.slice(at, at + 2);
    if (option !== '-m' && option !== '--comment') conditions.push(conditionOf(option, value));
  }
  return ruleOf(conditions, allows);
}

/** `saved` lists the chains INPUT and ufw-user-input of that family. */
export function ufwRules(saved: string, family: IpFamily): Rule[] {
  const lines = saved.split('\n').filter((line) => /^-A ufw6?-user-input /.test(line));
  return [
    ...lines.flatMap((line) => parseRule(line, family)),
    ...ruleOf([{ on: 'family', family }], /^-P INPUT ACCEPT/m.test(saved)),
  ];
}
