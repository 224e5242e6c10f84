// Recognizes the stack traces of Java, Python, JavaScript, .NET, Go, Ruby, PHP and Rust.

const kFrame = /^(\s+(at |(\| +)?File "|from \S+:\d|\S+\.go:\d)|#\d+ )/;
const kNestedCause = /^(Caused by: |\s*---> |\s*\[cause\]: )/;
const kException = /^(panic|fatal error): |panicked at |(Exception|Error|Throwable)(:|\)?$)/;

// Returns the index of the line that names the root cause, or -1.
function causeIndex(lines) {
  // Python prints the cause first, and each exception below its frames.
  const python = lines.findIndex(line => /^\s+File "/.test(line));
  if (python >= 0) return lines.findIndex((line, i) => i > python && /^\S/.test(line));
  // An exception group draws a margin, and prints its members after its own frames.
  const member = lines.findIndex(line => /^ {4,}\| (?!Traceback |\w*Exception ?Group)\S/.test(line));
  if (member >= 0 && lines.some(line => line.includes('Exception Group Traceback'))) return member;
  const nested = lines.findLastIndex(line => kNestedCause.test(line));
  if (nested >= 0) return nested;
  const head = lines.slice(
    0,
    lines.findIndex(line => kFrame.test(line)),
  );
  return head.findLastIndex(line => kException.test(line));
}

// Returns {lines, cause, summary}, or null if the text has no stack trace. `cause` is an index into
// `lines`, and `summary` its text. They are -1 and undefined if no line names the cause.
export function stackTraceOf(text) {
  const lines = text.split(/\r?\n/);
  if (lines.length < 2 || !lines.some(line => kFrame.test(line))) return null;
  const cause = causeIndex(lines);
  const summary = lines[cause]?.replace(kNestedCause, '').replace(/^ +\| /, '');
  return {lines, cause, summary: summary?.slice(0, 500)};
}
