// Embeds the archive at the path LIGNUM_PAGE in the program, for page.cc. This file includes
// nothing, because it is compiled alone whenever the web UI changes, without ccache.

__asm__(
    ".section .rodata\n"
    ".global lignum_page\n"
    ".global lignum_page_end\n"
    "lignum_page:\n"
    ".incbin \"" LIGNUM_PAGE
    "\"\n"
    "lignum_page_end:\n"
    ".byte 0\n"
    ".previous\n");
