/* Text, files and patterns for the guard. Nothing here allocates memory. */
#define PATH 4096
#define NAME 288

static int same(const char *a, const char *b) {
  while (*a && *a == *b) a++, b++;
  return *a == *b;
}

/* The rest of a text that begins with `prefix`, or 0. */
static char *after(char *text, const char *prefix) {
  while (*prefix)
    if (*text++ != *prefix++) return 0;
  return text;
}

/* Copies a text, and returns the end of the copy. */
static char *put(char *to, const char *text) {
  while ((*to = *text++)) to++;
  return to;
}

static char *put_number(char *to, unsigned long number) {
  if (number > 9) to = put_number(to, number / 10);
  *to++ = '0' + number % 10;
  *to = 0;
  return to;
}

static long number_in(const char *text) {
  long number = 0;
  for (int digits = 0; *text >= '0' && *text <= '9' && digits < 15; digits++) number = number * 10 + (*text++ - '0');
  return number;
}

/* Cuts off and returns the part of `*text` before the next separator. Past the end, the parts are empty. */
static char *cut(char **text, char separator) {
  char *part = *text;
  while (**text && **text != separator) ++*text;
  if (**text) *(*text)++ = 0;
  return part;
}

static unsigned long hash_of(const char *text, unsigned long hash) {
  while (*text) hash = (hash ^ (unsigned char)*text++) * 0x100000001b3;
  return hash;
}

static long open_at(long directory, const char *path, long flags) {
  return call(SYS_openat, directory, (long)path, flags | O_CLOEXEC, 0600);
}

static void leave(long result) {
  for (;;) call(SYS_exit_group, -result & 0xff);
}

static void close_file(long file) {
  if (file >= 0) call(SYS_close, file);
}

/* Reads from the start of a file. Returns the length, which is `size - 1` if the text may be incomplete. */
static long read_text(long file, char *to, long size) {
  long length = 0, got = 0;
  while (length < size - 1 && (got = call(SYS_pread64, file, (long)(to + length), size - 1 - length, length)) > 0) length += got;
  to[length] = 0;
  return got < 0 ? got : length;
}

static long read_file(long directory, const char *path, char *to, long size) {
  long file = open_at(directory, path, O_RDONLY);
  *to = 0;
  if (file < 0) return file;
  long length = read_text(file, to, size);
  close_file(file);
  return length;
}

/* Returns 0 or an error. */
static long write_file(const char *path, long flags, const char *text) {
  long file = open_at(AT_FDCWD, path, O_WRONLY | flags), length = length_of(text);
  if (file < 0) return file;
  long written = length ? call(SYS_write, file, (long)text, length) : 0;
  close_file(file);
  return written < 0 ? written : written < length ? -ENOSPC : 0;
}

static int may(const char *path, int mode) { return call(SYS_faccessat, AT_FDCWD, (long)path, mode) == 0; }

/* The file of a subject. The result is valid until the second call after this one. */
static const char *file_of(const char *name, const char *suffix) {
  static char paths[2][NAME + 16];
  static int turn;
  char *path = paths[turn ^= 1];
  put(put(path, name), suffix);
  return path;
}

static int has(const char *name, const char *suffix) { return may(file_of(name, suffix), F_OK); }
static void drop(const char *name, const char *suffix) { call(SYS_unlinkat, AT_FDCWD, (long)file_of(name, suffix), 0); }

static int has_line(const char *lines, const char *line) {
  for (char *rest; *lines;) {
    if ((rest = after((char *)lines, line)) && *rest == '\n') return 1;
    while (*lines && *lines++ != '\n') continue;
  }
  return 0;
}

/* Reads a file of any size line by line. A line that is longer than the buffer comes in pieces. */
struct lines {
  long file, offset, from, to, error;
  char text[32768];
};

static void begin_lines(struct lines *lines, long file) {
  lines->file = file, lines->offset = lines->from = lines->to = lines->error = 0;
}

static char *next_line(struct lines *lines) {
  for (long at = lines->from;;) {
    char *line = lines->text + lines->from;
    while (at < lines->to && lines->text[at] != '\n') at++;
    if (at < lines->to) return lines->text[at] = 0, lines->from = at + 1, line;
    long kept = lines->to - lines->from, room = sizeof lines->text - 1 - kept;
    for (long i = 0; i < kept; i++) lines->text[i] = line[i];
    long got = room ? call(SYS_pread64, lines->file, (long)(lines->text + kept), room, lines->offset) : 0;
    lines->from = lines->to = 0;
    if (got <= 0) return lines->error = got, lines->text[kept] = 0, kept ? lines->text : 0;
    lines->offset += got, lines->to = kept + got, at = kept;
  }
}

struct entries {
  long directory, at, end;
  char bytes[4096] __attribute__((aligned(8)));
};

static void begin_entries(struct entries *entries, long directory) {
  entries->directory = directory, entries->at = entries->end = 0;
  call(SYS_lseek, directory, 0, SEEK_SET);
}

/* The next name in a directory, or 0. After an error, `end` is negative. */
static char *next_entry(struct entries *entries) {
  if (entries->at >= entries->end) {
    entries->at = 0, entries->end = call(SYS_getdents64, entries->directory, (long)entries->bytes, sizeof entries->bytes);
    if (entries->end <= 0) return 0;
  }
  char *entry = entries->bytes + entries->at;
  entries->at += *(unsigned short *)(entry + 16);
  return entry + 19;
}

/* Patterns are the basic regular expressions that writers.ts makes: text, `\` escapes, `.`, `[abc]`, `[^abc]`, `*` and `\|`. */
static int is_alternative_end(const char *pattern) { return !*pattern || (pattern[0] == '\\' && pattern[1] == '|'); }

static const char *after_atom(const char *pattern) {
  if (*pattern == '\\' && pattern[1]) return pattern + 2;
  if (*pattern != '[') return pattern + 1;
  while (pattern[1] && *pattern != ']') pattern++;
  return pattern + 1;
}

static int is_atom(const char *atom, char letter) {
  if (!letter) return 0;
  if (*atom == '\\') return atom[1] == letter;
  if (*atom != '[') return *atom == '.' || *atom == letter;
  int is_negated = atom[1] == '^';
  for (atom += 1 + is_negated; *atom && *atom != ']'; atom++)
    if (*atom == letter) return !is_negated;
  return is_negated;
}

static int matches_here(const char *pattern, const char *text) {
  while (!is_alternative_end(pattern)) {
    const char *next = after_atom(pattern);
    if (*next == '*') {
      do
        if (matches_here(next + 1, text)) return 1;
      while (is_atom(pattern, *text++));
      return 0;
    }
    if (!is_atom(pattern, *text++)) return 0;
    pattern = next;
  }
  return 1;
}

/* An empty alternative matches nothing, because it would stand for every process. */
static int matches(const char *pattern, const char *text) {
  for (;; pattern += 2) {
    if (!is_alternative_end(pattern))
      for (const char *from = text; *from; from++)
        if (matches_here(pattern, from)) return 1;
    while (!is_alternative_end(pattern)) pattern = after_atom(pattern);
    if (!*pattern) return 0;
  }
}
