// The search reads the "--" of a flag as the operator that excludes a word, and would find nothing.
document.querySelector('.md-search__input').addEventListener('input', ({target}) => {
  const query = target.value.replace(/(^|\s)--(?=\w)/g, '$1');
  if (query !== target.value) target.value = query;
}, {capture: true});
