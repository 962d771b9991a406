import { signal } from '@preact/signals';

const narrow = matchMedia('(max-width: 720px)');

/** Whether the page has the layout for phones. */
export const small = signal(narrow.matches);
narrow.addEventListener('change', ({ matches }) => (small.value = matches));
