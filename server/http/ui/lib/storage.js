// Settings that the browser keeps.

// Reads or writes localStorage, which some browsers block.
export function localSetting(name, value) {
  try {
    if (value !== undefined) localStorage.setItem(name, value);
    return localStorage.getItem(name);
  } catch {
    return value;
  }
}

// Loads a list from localStorage, or with another `setting`, and drops invalid items.
export function loadList(name, isValid = item => typeof item === 'string', setting = localSetting) {
  try {
    return JSON.parse(setting(name)).filter(isValid);
  } catch {
    return [];
  }
}

// Like localSetting(), for a value that ends with the tab. Null removes it.
export function tabSetting(name, value) {
  try {
    if (value === null) sessionStorage.removeItem(name);
    else if (value !== undefined) sessionStorage.setItem(name, value);
    return sessionStorage.getItem(name);
  } catch {
    return null;
  }
}

// Removes the recent queries of all users from 'sessionStorage' or 'localStorage'.
export function forgetRecentQueries(storage = 'sessionStorage') {
  try {
    for (const name of Object.keys(window[storage])) {
      if (/^recent( |$)/.test(name)) window[storage].removeItem(name);
    }
  } catch {
    // A browser that blocks the storage has none.
  }
}
