// Applies the chosen theme before anything is drawn. A module would run too late for that.
try {
  if (localStorage.getItem('theme'))
    document.documentElement.dataset.theme = localStorage.getItem('theme');
} catch {
  // The browser may block localStorage.
}
