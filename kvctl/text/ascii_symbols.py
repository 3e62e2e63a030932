"""Replacements for symbols on a terminal that may not show Unicode."""

ASCII_SYMBOLS = str.maketrans(
    {
        **dict(zip("●◐○‖╳·→›✓✗…│─━█░◆◇╌┼▲▼≠", "*~o=x.>>+x~|-=#.@o-+^v#", strict=True)),
        **dict(zip("◄►◀▶◁▷═■•", "<><><>=#*", strict=True)),
        **dict(zip("▁▂▃▄▅▆▇", "_.-~=+*", strict=True)),
        **dict.fromkeys("╭╮╰╯┌┐└┘┬┴├┤", "+"),
        **dict.fromkeys("▊▎▌▐▕▏", "|"),
        **dict.fromkeys("▔▀", "-"),
        "┊": ":",
        "↑": "^",
        "\N{MULTIPLICATION SIGN}": "x",
        **dict.fromkeys(map(chr, range(0x2800, 0x2900)), "."),  # lines inside the ring
    }
)
"""ASCII look-alikes for the characters that the dashboard, Textual and the manual use."""
