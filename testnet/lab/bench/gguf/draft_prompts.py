"""The prompts on which drafts are measured.

They ask for short answers, which bounds the time. Never choose them by results, nor tune on them.
"""

from typing import Final

FREE: Final = (
    "Why do leaves change colour in autumn? Answer in two sentences.",
    "Write a four-line poem about a night train.",
    "I have eggs, rice and spinach. Suggest a dinner, in two sentences.",
    "Explain to a child what inflation is, in two sentences.",
    "Write a two-sentence message that asks my landlord to repair the heating.",
    "What is the difference between a process and a thread? Use two sentences.",
    "Tell a story about a lighthouse keeper in two sentences.",
    "Give me one tip against being nervous before a job interview, and say briefly why it works.",
    "Why did the Western Roman Empire fall? Answer in two sentences.",
    "Write a product description of two sentences for a steel water bottle.",
)
EDITING: Final = (
    "Correct the spelling and grammar, and give only the corrected text: Me and my colleague has "
    "went to the confrence last week, were we seen many intresting talks. We definately wants to "
    "go their again next year, if the budget allow it.",
    "Give the employer, city, job and age as JSON, and nothing else: The applicant, 41, has "
    "worked as a veterinarian at the municipal zoo in Lisbon since she left university.",
    "Rename the variable t to total. Give only the code.\n\ndef mean(values):\n    t = 0\n"
    "    for value in values:\n        t += value\n    return t / len(values)",
    "Rewrite this more politely, in two sentences: Send me the sales report by Friday. The last "
    "one was late and full of mistakes, and I do not want to check the numbers myself again.",
    "List each date with its event: The shop opened on 3 May 2019, moved to Bridge Street on "
    "12 January 2021, and was sold on 30 June 2023.",
    "Put this into the past tense: Every morning the cook walks to the harbour, buys fresh fish "
    "and talks with the sailors. Then he opens his restaurant and writes the menu on a board.",
    "Turn this into a Markdown table: apples cost 2.40 and we have 35; pears cost 3.10 and we "
    "have 12; plums cost 4.75 and we have 8.",
    "Change this query so that it only counts orders from 2024. Give only the SQL.\n\n"
    "SELECT customer_id, COUNT(*) AS orders\nFROM orders\nGROUP BY customer_id\n"
    "ORDER BY orders DESC;",
    "List the tasks in this note, each with its owner: We agreed that sales will update the "
    "price list, purchasing will call the supplier about the late delivery, and reception will "
    "book a room for the workshop.",
    "Summarize in one sentence: The city council voted on Tuesday to close the old bridge to "
    "cars from March. Buses and bicycles may still use it. Repairs will take two years and cost "
    "14 million euros.",
)
"""Editing and extracting: the answer can repeat parts of the prompt."""
TUNING: Final = (
    "How does a vaccine work? Answer in two sentences.",
    "Fix the mistakes: The libary close early on sundays, so you should of returned you're books "
    "yesterday. Their is a small fee for each day that they is late.",
    "Write a two-sentence invitation to a neighbourhood picnic.",
    "Give the product, quantity, price and customer as JSON: The library ordered three desk "
    "lamps for 29 dollars each.",
)
"""On these, and only on these, llama.cpp's settings are chosen."""
