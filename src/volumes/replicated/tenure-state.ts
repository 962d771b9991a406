/**
 * The states of a Lease that this agent holds. Pure.
 *
 * | state | meaning | writers | a new pod |
 * |---|---|---|---|
 * | `checking` | the disk has yet to be compared with the Lease, and the group to be settled | run | waits |
 * | `writing` | renewals succeed | run | gets the volume |
 * | `frozen` | the last renewal has expired | are frozen or dead | waits |
 * | `killing` | a freeze has failed | are being killed | waits |
 * | `abandoning` | the pool has failed, and a release is about to be sent | are being killed | waits |
 * | `releasing` | a release was sent, and only a renewal can show that it failed | are gone | waits |
 * | `lost` | the Lease is another's, or the disk is outdated. No renewal counts | are being killed | waits |
 * | `ended` | this object writes the Lease no more | – | acquires it again |
 *
 * The guard freezes writers at their deadline in every state.
 */
export type TenureState = 'checking' | 'writing' | 'frozen' | 'killing' | 'abandoning' | 'releasing' | 'lost' | 'ended';

export type TenureEvent =
  | 'checked'
  | 'renewed'
  | 'expired'
  | 'freeze-failed'
  | 'killed'
  | 'kill-failed'
  | 'abandon'
  /** The volume was to be abandoned, but no release was sent. */
  | 'kept'
  | 'release'
  | 'release-refused'
  | 'lost'
  | 'end';

/**
 * An event that a state does not list is impossible in it. Disks, the guard and the API answer late, so several events
 * are listed that change nothing. `writing` stands for `checking` until the event `checked` has come.
 */
export const TRANSITIONS: Readonly<Record<TenureState, Partial<Record<TenureEvent, TenureState>>>> = {
  checking: {
    checked: 'writing',
    renewed: 'checking',
    expired: 'frozen',
    'freeze-failed': 'killing',
    abandon: 'abandoning',
    release: 'releasing',
    lost: 'lost',
    end: 'ended',
  },
  writing: {
    renewed: 'writing',
    expired: 'frozen',
    'freeze-failed': 'killing',
    abandon: 'abandoning',
    release: 'releasing',
    lost: 'lost',
    end: 'ended',
  },
  frozen: {
    checked: 'frozen',
    renewed: 'writing',
    'freeze-failed': 'killing',
    abandon: 'abandoning',
    release: 'releasing',
    lost: 'lost',
    end: 'ended',
  },
  killing: {
    checked: 'killing',
    renewed: 'killing',
    'freeze-failed': 'killing',
    killed: 'frozen',
    // The Lease then expires again, and so the freeze and the kill are repeated.
    'kill-failed': 'writing',
    release: 'releasing',
    lost: 'lost',
    end: 'ended',
  },
  abandoning: {
    checked: 'abandoning',
    renewed: 'abandoning',
    'freeze-failed': 'abandoning',
    kept: 'writing',
    release: 'releasing',
    lost: 'lost',
    end: 'ended',
  },
  releasing: {
    checked: 'releasing',
    renewed: 'writing',
    'freeze-failed': 'releasing',
    release: 'releasing',
    'release-refused': 'writing',
    lost: 'lost',
    end: 'ended',
  },
  lost: { checked: 'lost', renewed: 'lost', 'freeze-failed': 'lost', lost: 'lost', end: 'ended' },
  ended: { checked: 'ended', renewed: 'ended', 'release-refused': 'ended', end: 'ended' },
};

/** What a state permits until the deadline. */
export interface Rights {
  /** This node counts as the volume's writer. */
  readonly isValid: boolean;
  /** The last renewal shows that no other node has the volume. */
  readonly trustsRenewal: boolean;
  /** A renewal moves the writers' deadline. */
  readonly extendsDeadline: boolean;
  readonly admitsPods: boolean;
}

export const RIGHTS: Readonly<Record<TenureState, Rights>> = {
  checking: { isValid: true, trustsRenewal: true, extendsDeadline: true, admitsPods: false },
  writing: { isValid: true, trustsRenewal: true, extendsDeadline: true, admitsPods: true },
  frozen: { isValid: true, trustsRenewal: true, extendsDeadline: true, admitsPods: false },
  killing: { isValid: false, trustsRenewal: true, extendsDeadline: true, admitsPods: false },
  abandoning: { isValid: false, trustsRenewal: true, extendsDeadline: true, admitsPods: false },
  releasing: { isValid: true, trustsRenewal: false, extendsDeadline: true, admitsPods: false },
  lost: { isValid: false, trustsRenewal: false, extendsDeadline: false, admitsPods: false },
  ended: { isValid: false, trustsRenewal: false, extendsDeadline: false, admitsPods: false },
};

/** Undefined if the event is impossible. `isChecked` says whether the event `checked` has come before. */
export function nextState(state: TenureState, event: TenureEvent, isChecked: boolean): TenureState | undefined {
  const next = TRANSITIONS[state][event];
  if (event === 'checked') return isChecked ? undefined : next;
  return next === 'writing' && !isChecked ? 'checking' : next;
}
