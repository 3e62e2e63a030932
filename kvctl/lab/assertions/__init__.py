"""Claims about a run, such as `siblings(cart) > 1`: a number, and what it is compared with.

A script can demand one (`expect`), `kvctl lab find` looks for a way to one, and each puzzle's goal
is one.

1. `claim`: how a claim is written and read. `measures`: the numbers that there are.
2. `judgement`: what clients were told, judged by the checkers of `kvctl check`.
3. `client_log`: what clients asked and were told, kept while a run goes on.
"""
