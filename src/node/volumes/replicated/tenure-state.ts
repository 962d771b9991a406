/**
 * The states of a Lease that this agent holds. Pure.
 *
 * | state | meaning | writers | a new pod |
 * |---|---|---|---|
 * | `checking` | the disk has yet to be compared with the Lease, and the group's mirrors to be written | run | waits |
 * | `writing` | renewals succeed | run | gets the volume |
 * | `frozen` | the last renewal has expired | are frozen or dead | waits |
 * | `fencing` | the Lease is lost or being abandoned, or a freeze has failed | are being killed | waits |
 * | `releasing` | a release was sent, and only a renewal can show that it failed | are gone | waits |
 * | `ended` | this object writes the Lease no more | – | acquires it again |
 *
 * The guard freezes writers at their deadline in every state.
 */
export type TenureState = 'checking' | 'writing' | 'frozen' | 'fencing' | 'releasing' | 'ended';

export type TenureEvent =
  'checked' | 'renewed' | 'expired' | 'kill' | 'killed' | 'kill-failed' | 'release' | 'release-refused' | 'end';

/** An event that a state does not list changes nothing. */
const TRANSITIONS: Readonly<Record<TenureState, Partial<Record<TenureEvent, TenureState>>>> = {
  checking: { checked: 'writing', expired: 'frozen', kill: 'fencing', release: 'releasing' },
  writing: { expired: 'frozen', kill: 'fencing', release: 'releasing' },
  frozen: { renewed: 'writing', kill: 'fencing', release: 'releasing' },
  fencing: { killed: 'frozen', 'kill-failed': 'writing', release: 'releasing' },
  releasing: { renewed: 'writing', 'release-refused': 'writing' },
  ended: {},
};

export function nextState(state: TenureState, event: TenureEvent, isChecked: boolean): TenureState {
  const next = event === 'end' ? 'ended' : (TRANSITIONS[state][event] ?? state);
  return next === 'writing' && !isChecked ? 'checking' : next;
}
